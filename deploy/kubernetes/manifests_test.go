// Package kubernetes tests the Kubernetes manifests in this folder. It is a separate module, so that gamed itself does not depend on
// Kubernetes.
package kubernetes

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

// decode reads documents strictly. Kubernetes may ignore a misspelt or misplaced field, but here it is an error.
func decode(t *testing.T, text []byte) (kinds map[string]any) {
	t.Helper()
	kinds = map[string]any{}
	for _, doc := range bytes.Split(text, []byte("\n---\n")) {
		var head struct{ Kind string }
		if err := yaml.Unmarshal(doc, &head); err != nil {
			t.Fatal(err)
		}
		v, known := map[string]any{"Service": &corev1.Service{}, "Secret": &corev1.Secret{}, "StatefulSet": &appsv1.StatefulSet{},
			"PodDisruptionBudget": &policyv1.PodDisruptionBudget{}}[head.Kind]
		if !known {
			t.Fatalf("kind %q", head.Kind)
		}
		if err := yaml.UnmarshalStrict(doc, v); err != nil {
			t.Errorf("%s: %v", head.Kind, err)
		}
		kinds[head.Kind] = v
	}
	return kinds
}

func TestManifests(t *testing.T) {
	text, err := os.ReadFile("gamed.yaml")
	if err != nil {
		t.Fatal(err)
	}

	kinds := decode(t, text)
	set := kinds["StatefulSet"].(*appsv1.StatefulSet)
	pod := set.Spec.Template.Spec
	if len(kinds) != 3 || kinds["PodDisruptionBudget"] == nil {
		t.Errorf("%d kinds", len(kinds))
	}

	for name, labels := range map[string]map[string]string{"stateful set": set.Spec.Selector.MatchLabels,
		"disruption budget": kinds["PodDisruptionBudget"].(*policyv1.PodDisruptionBudget).Spec.Selector.MatchLabels} {
		for k, v := range labels {
			if set.Spec.Template.Labels[k] != v {
				t.Errorf("the %s does not select the pods: %s=%s", name, k, v)
			}
		}
	}

	// The variables must be settings that gamed knows, and it must accept their combination.
	gamed := os.Getenv("GAMED")
	if gamed == "" {
		t.Fatal("GAMED must name the gamed executable: make kubernetes-test")
	}

	cmd := exec.CommandContext(t.Context(), gamed, "config")
	for _, e := range pod.Containers[0].Env {
		value := e.Value
		if e.ValueFrom != nil {
			value = map[string]string{"metadata.name": "gamed-0", "status.podIP": "10.0.0.1"}[e.ValueFrom.FieldRef.FieldPath]
		}
		cmd.Env = append(cmd.Env, e.Name+"="+value)
	}

	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("gamed config: %v\n%s", err, out)
	}

	grace := *pod.TerminationGracePeriodSeconds
	if grace <= 75 {
		t.Errorf("the grace period of %d s is no longer than GAMED_DRAIN_TIMEOUT", grace)
	}

	secret := exec.CommandContext(t.Context(), "sh", "secrets.sh", t.TempDir(), "2")
	out, err := secret.Output()
	if err != nil {
		t.Fatal(err)
	}

	data := decode(t, out)["Secret"].(*corev1.Secret).Data
	for _, f := range []string{"ca.pem", "gamed-1.key", "players.key", "gossip.key", "check.json", "admin.tokens"} {
		if len(data[f]) == 0 {
			t.Errorf("the secret has no %s", f)
		}
	}

	if data["ca.key"] != nil || data["sign.json"] != nil {
		t.Error("the secret has a key that no node needs")
	}
}
