package kubernetes

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
)

// kubelet runs the pods of the manifests as processes of the real gamed, with their own arguments, variables, ports and volumes. Each pod
// has an address on loopback, which needs Linux. A volume is a directory, and the name of a service becomes the addresses of its pods.
type kubelet struct {
	t       *testing.T
	gamed   string
	objects objects
	set     *appsv1.StatefulSet
	dir     string // has a directory for each volume
	keys    string // the DIR of secrets.sh
	network string // the first three octets of the pods' addresses
}

func newKubelet(t *testing.T) *kubelet {
	k := &kubelet{t: t, gamed: os.Getenv("GAMED"), objects: readManifests(t), dir: t.TempDir(), keys: t.TempDir(),
		network: fmt.Sprintf("127.%d.%d", 100+rand.N(100), rand.N(256))}
	if k.gamed == "" {
		t.Fatal("GAMED must name the gamed executable: make kubernetes-test")
	}

	k.set = find[appsv1.StatefulSet](t, k.objects, "gamed")
	k.applySecrets()
	return k
}

// applySecrets runs secrets.sh, and puts what it prints into the volumes.
func (k *kubelet) applySecrets() {
	out, err := exec.CommandContext(k.t.Context(), "sh", "secrets.sh", k.keys).Output()
	must(k.t, err)
	k.objects.decode(k.t, out)

	for name, object := range k.objects {
		secret, isSecret := object.(*corev1.Secret)
		if !isSecret {
			continue
		}
		for file, content := range secret.Data {
			path := filepath.Join(k.volume(name), file)
			must(k.t, os.WriteFile(path+".new", content, 0o440))
			must(k.t, os.Rename(path+".new", path))
		}
	}
}

// volume returns the directory of a secret or a claim. name is "KIND/NAME".
func (k *kubelet) volume(name string) string {
	path := filepath.Join(k.dir, name)
	must(k.t, os.MkdirAll(path, 0o700))
	return path
}

// findVolume returns the directory of a pod's volume, by the volume's name.
func (k *kubelet) findVolume(pod *corev1.PodSpec, podName, name string) string {
	if slices.ContainsFunc(k.set.Spec.VolumeClaimTemplates, func(c corev1.PersistentVolumeClaim) bool { return c.Name == name }) &&
		pod == &k.set.Spec.Template.Spec {
		return k.volume("PersistentVolumeClaim/" + name + "-" + podName)
	}

	source := pod.Volumes[slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == name })]
	if source.Secret != nil {
		return k.volume("Secret/" + find[corev1.Secret](k.t, k.objects, source.Secret.SecretName).Name)
	}
	return k.volume("PersistentVolumeClaim/" + find[corev1.PersistentVolumeClaim](k.t, k.objects, source.PersistentVolumeClaim.ClaimName).Name)
}

func (k *kubelet) podIP(ordinal int) string { return fmt.Sprintf("%s.%d", k.network, 10+ordinal) }

// resolveService returns the addresses of the nodes if a value is a port of a service, and otherwise the value.
func (k *kubelet) resolveService(value string) string {
	name, wantsAll := strings.CutPrefix(value, "dns+")
	host, port, _ := net.SplitHostPort(name)
	service, isService := k.objects["Service/"+host].(*corev1.Service)
	if !isService || !slices.ContainsFunc(service.Spec.Ports, func(p corev1.ServicePort) bool { return fmt.Sprint(p.Port) == port }) {
		return value
	}

	var addrs []string
	for ordinal := range int(*k.set.Spec.Replicas) {
		addrs = append(addrs, net.JoinHostPort(k.podIP(ordinal), port))
	}
	if !wantsAll {
		return addrs[rand.N(len(addrs))]
	}
	return strings.Join(addrs, ",")
}

// command returns the process of a pod's container.
func (k *kubelet) command(pod *corev1.PodSpec, podName, ip string) *exec.Cmd {
	container := pod.Containers[0]
	translate := func(value string) string {
		for _, mount := range container.VolumeMounts {
			if rest, ok := strings.CutPrefix(value, mount.MountPath); ok {
				return k.findVolume(pod, podName, mount.Name) + rest
			}
		}
		return k.resolveService(strings.Replace(value, "0.0.0.0", ip, 1))
	}

	cmd := exec.Command(k.gamed)
	for _, arg := range container.Args {
		cmd.Args = append(cmd.Args, translate(arg))
	}

	cmd.Env = []string{"TMPDIR=/nowhere"} // the image has no temporary directory
	for _, e := range container.Env {
		value := translate(e.Value)
		if e.ValueFrom != nil {
			value = map[string]string{"metadata.name": podName, "status.podIP": ip}[e.ValueFrom.FieldRef.FieldPath]
		}
		cmd.Env = append(cmd.Env, e.Name+"="+value)
	}
	return cmd
}

// runJob runs a pod to completion.
func (k *kubelet) runJob(pod *corev1.PodSpec, input []byte) (log string, err error) {
	cmd := k.command(pod, "job", k.podIP(100))
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// startNode starts a pod of the stateful set. It runs until the test ends.
func (k *kubelet) startNode(ordinal int) *exec.Cmd {
	cmd := k.command(&k.set.Spec.Template.Spec, fmt.Sprintf("%s-%d", k.set.Name, ordinal), k.podIP(ordinal))
	log := &bytes.Buffer{}
	cmd.Stderr = log
	must(k.t, cmd.Start())

	k.t.Cleanup(func() {
		kill(cmd)
		if k.t.Failed() {
			k.t.Logf("the end of the log of pod %d:\n%s", ordinal, log.Bytes()[max(log.Len()-3000, 0):])
		}
	})
	return cmd
}

func kill(nodes ...*exec.Cmd) {
	for _, node := range nodes {
		_ = node.Process.Signal(syscall.SIGKILL) // it may have exited already
		_ = node.Wait()
	}
}

// startNodes starts the stateful set, and waits until the cluster is healthy.
func (k *kubelet) startNodes() (nodes []*exec.Cmd) {
	for ordinal := range int(*k.set.Spec.Replicas) {
		nodes = append(nodes, k.startNode(ordinal))
	}
	k.awaitHealthy(len(nodes))
	return nodes
}

func (k *kubelet) awaitHealthy(nodes int) {
	k.t.Helper()
	k.await(func() error {
		for ordinal := range nodes {
			if !k.isReady(ordinal) {
				return fmt.Errorf("pod %d is not ready", ordinal)
			}
		}

		said, err := k.runGamed("check")
		if err != nil || !strings.Contains(said, fmt.Sprintf("%d nodes, the cluster is healthy", nodes)) {
			return fmt.Errorf("gamed check printed: %s", said)
		}
		return nil
	})
}

func (k *kubelet) await(complaint func() error) {
	k.t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for err := complaint(); err != nil; err = complaint() {
		if time.Now().After(deadline) {
			k.t.Fatal(err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// isReady runs the readiness probe of a pod.
func (k *kubelet) isReady(ordinal int) bool {
	container := k.set.Spec.Template.Spec.Containers[0]
	probe := container.ReadinessProbe.HTTPGet
	port := container.Ports[slices.IndexFunc(container.Ports, func(p corev1.ContainerPort) bool { return p.Name == probe.Port.StrVal })]
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := client.Get(fmt.Sprintf("http://%s:%d%s", k.podIP(ordinal), port.ContainerPort, probe.Path))
	if err != nil {
		return false
	}

	_ = answer.Body.Close()
	return answer.StatusCode == http.StatusOK
}

// runGamed runs an admin command against the first pod.
func (k *kubelet) runGamed(args ...string) (output string, err error) {
	cmd := exec.CommandContext(k.t.Context(), k.gamed, args...)
	cmd.Env = []string{"GAMED_SERVER=" + k.podIP(0), "GAMED_ADMIN_TOKEN_FILE=" + filepath.Join(k.keys, "admin.token")}
	out, err := cmd.CombinedOutput()
	return string(out), err
}
