package kubernetes

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

func TestMonitoring_UsesTheSameRules(t *testing.T) {
	k := newKubelet(t)
	out, err := exec.CommandContext(t.Context(), "sh", "monitoring.sh").Output()
	must(t, err)
	monitorText, ruleText, _ := bytes.Cut(out, []byte("\n---\n"))

	alerts, err := os.ReadFile("../prometheus/alerts.yml")
	must(t, err)
	var want any
	var rule struct{ Spec any }
	must(t, yaml.Unmarshal(alerts, &want))
	must(t, yaml.Unmarshal(ruleText, &rule))
	if !reflect.DeepEqual(rule.Spec, want) {
		t.Errorf("the PrometheusRule differs from alerts.yml:\n%s", ruleText)
	}
	if job := find[batchv1.CronJob](t, k.objects, "gamed-backup"); !bytes.Contains(alerts, []byte(`cronjob="`+job.Name+`"`)) {
		t.Errorf("no alert watches the CronJob %s", job.Name)
	}

	var monitor struct {
		Spec struct {
			Selector            metav1.LabelSelector
			PodMetricsEndpoints []struct {
				Port          string
				Authorization struct{ Credentials corev1.SecretKeySelector }
			}
		}
	}
	must(t, yaml.Unmarshal(monitorText, &monitor))
	endpoint := monitor.Spec.PodMetricsEndpoints[0]
	isEndpoint := func(p corev1.ContainerPort) bool { return p.Name == endpoint.Port }
	if !reflect.DeepEqual(&monitor.Spec.Selector, k.set.Spec.Selector) ||
		!slices.ContainsFunc(k.set.Spec.Template.Spec.Containers[0].Ports, isEndpoint) {
		t.Errorf("the PodMonitor does not select a port of the nodes: %+v", monitor.Spec)
	}
	if token := endpoint.Authorization.Credentials; find[corev1.Secret](t, k.objects, token.Name).Data[token.Key] == nil {
		t.Errorf("secrets.sh does not print the token %+v", token)
	}
}

// The stand-in for kubectl reports that the cluster has its Secret, or cannot reach the cluster.
func TestSecrets_ReplaceNoKeyInUse(t *testing.T) {
	k := newKubelet(t)
	k.applySecrets()
	must(t, os.Remove(filepath.Join(k.keys, "sign.json")))

	bin := t.TempDir()
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	for _, kubectl := range []string{"echo secret/gamed", `[ "$1" = config ]`} {
		must(t, os.WriteFile(filepath.Join(bin, "kubectl"), []byte("#!/bin/sh\n"+kubectl+"\n"), 0o700))
		for _, dir := range []string{k.keys, t.TempDir()} {
			out, err := exec.CommandContext(t.Context(), "sh", "secrets.sh", dir).CombinedOutput()
			if _, missing := os.Stat(filepath.Join(dir, "sign.json")); err == nil || missing == nil || strings.Contains(string(out), "kind:") {
				t.Errorf("secrets.sh without sign.json, and the kubectl %q: %v, %s; want a failure, and no new key", kubectl, err, out)
			}
		}
	}
}
