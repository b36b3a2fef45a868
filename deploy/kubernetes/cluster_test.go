package kubernetes

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// player is a game client's connection to a pod.
type player struct {
	conn *tls.Conn
	in   *bufio.Scanner
	ref  int
}

func (k *kubelet) login(name string, ordinal int) *player {
	k.t.Helper()
	token, err := k.runGamed("token", name, "--role", "banker", "--cluster", "kubernetes",
		"--auth-key-file", filepath.Join(k.keys, "sign.json"))
	must(k.t, err)
	ca, err := os.ReadFile(filepath.Join(k.keys, "ca.pem"))
	must(k.t, err)

	trust := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "play.example.com"}
	trust.RootCAs.AppendCertsFromPEM(ca)
	conn, err := tls.Dial("tcp", k.podIP(ordinal)+":7300", trust)
	must(k.t, err)
	k.t.Cleanup(func() { _ = conn.Close() })

	p := &player{conn: conn, in: bufio.NewScanner(conn)}
	p.exchange(k.t, fmt.Sprintf(`[1,{"v":1,"token":%q}]`, strings.TrimSpace(token)), "[2,")
	return p
}

// exchange sends a frame, and returns the next one that begins with prefix.
func (p *player) exchange(t *testing.T, frame, prefix string) string {
	t.Helper()
	must(t, p.conn.SetDeadline(time.Now().Add(30*time.Second)))
	_, err := fmt.Fprintln(p.conn, frame)
	must(t, err)

	last := ""
	for p.in.Scan() {
		last = p.in.Text()
		if strings.HasPrefix(last, prefix) {
			return last
		}
	}
	t.Fatalf("no reply to %s: %v; the last frame was %s", frame, p.in.Err(), last)
	return ""
}

// callBank makes a call, and fails the test unless the reply has this balance.
func (p *player) callBank(t *testing.T, event string, amount, wantBalance int) {
	t.Helper()
	p.ref++
	answer := p.exchange(t, fmt.Sprintf(`[3,%d,"bank:",%q,{"amount":%d}]`, p.ref, event, amount), fmt.Sprintf("[4,%d,", p.ref))
	if !strings.Contains(answer, fmt.Sprintf(`"balance":%d}`, wantBalance)) {
		t.Errorf("reply to %s = %s, want balance %d", event, answer, wantBalance)
	}
}

func TestSecrets_LeastPrivilege(t *testing.T) {
	k := newKubelet(t)
	for _, file := range []string{"ca.key", "sign.json", "admin.token", "backup.token"} {
		if find[corev1.Secret](t, k.objects, "gamed").Data[file] != nil {
			t.Errorf("the nodes' Secret contains %s, want it left out", file)
		}
	}
	if data := find[corev1.Secret](t, k.objects, "gamed-backup").Data; len(data) != 1 {
		t.Errorf("the backup job's Secret has %d files, want 1", len(data))
	}
}

func TestCluster_RestoresFromBackup(t *testing.T) {
	t.Parallel()
	const accounts = 20
	k := newKubelet(t)
	backup := &find[batchv1.CronJob](t, k.objects, "gamed-backup").Spec.JobTemplate.Spec.Template.Spec
	restore := &find[batchv1.Job](t, k.objects, "gamed-restore").Spec.Template.Spec
	nodes := k.startNodes()
	for i := range accounts {
		k.login(fmt.Sprint("p", i), i%3).callBank(t, "deposit", 100+i, 100+i)
	}

	if log, err := k.runJob(backup, nil); err != nil {
		t.Fatalf("backup job: %v\n%s", err, log)
	}
	kill(nodes...)
	if log, err := k.runJob(restore, nil); err == nil {
		t.Fatalf("restore into the old cluster's volume succeeded, want an error:\n%s", log)
	}

	files, err := filepath.Glob(k.volume("PersistentVolumeClaim/gamed-backups") + "/*")
	must(t, err)
	file, err := os.ReadFile(files[0])
	must(t, err)
	attached := restore.DeepCopy() // as restore.yaml describes it for a file on the operator's machine
	attached.Containers[0].Args[slices.Index(attached.Containers[0].Args, "/backups")] = "-"

	for _, job := range []*corev1.PodSpec{restore, attached} {
		for ordinal := range nodes {
			must(t, os.RemoveAll(k.volume(fmt.Sprint("PersistentVolumeClaim/data-gamed-", ordinal))))
		}
		if log, err := k.runJob(job, file); err != nil {
			t.Fatalf("restore job %q: %v\n%s", job.Containers[0].Args, err, log)
		}

		nodes = k.startNodes()
		for i := range accounts {
			k.login(fmt.Sprint("p", i), i%3).callBank(t, "balance", 0, 100+i)
		}
		kill(nodes...)
	}
}

func TestPlayer_SurvivesScalingAndRenewal(t *testing.T) {
	t.Parallel()
	k := newKubelet(t)
	k.startNodes()
	ann := k.login("ann", 0)
	ann.callBank(t, "deposit", 5, 5)

	_, err := k.runGamed("certs", "renew", k.keys, "--days", "700")
	must(t, err)
	k.applySecrets()
	k.await(func() error {
		if end := k.login("bob", 0).conn.ConnectionState().PeerCertificates[0].NotAfter; end.Before(time.Now().AddDate(0, 0, 699)) {
			return fmt.Errorf("the certificate still expires on %v", end)
		}
		return nil
	})
	ann.callBank(t, "deposit", 5, 10)

	fourth := k.startNode(3) // it needs no certificate of its own
	k.awaitHealthy(4)
	ann.callBank(t, "deposit", 5, 15)

	said, err := k.runGamed("node", "decommission", "gamed-3")
	if err != nil {
		t.Fatalf("gamed node decommission: %v\n%s", err, said)
	}
	must(t, fourth.Process.Signal(syscall.SIGTERM))
	must(t, fourth.Wait())
	k.awaitHealthy(3)
	ann.callBank(t, "deposit", 5, 20)
}
