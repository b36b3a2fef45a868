// Package kubernetes tests the Kubernetes manifests in this folder. It is a separate module, so that gamed itself does not depend on
// Kubernetes.
package kubernetes

import (
	"bytes"
	"maps"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// objects holds decoded documents by "KIND/NAME".
type objects map[string]any

// decode reads documents strictly. Kubernetes may ignore a misspelt or misplaced field, but here it is an error.
func (o objects) decode(t *testing.T, text []byte) {
	t.Helper()
	for doc := range bytes.SplitSeq(text, []byte("\n---\n")) {
		var head metav1.PartialObjectMetadata
		must(t, yaml.Unmarshal(doc, &head))
		object, isKnown := map[string]any{
			"v1 Service": &corev1.Service{}, "v1 Secret": &corev1.Secret{}, "v1 PersistentVolumeClaim": &corev1.PersistentVolumeClaim{},
			"apps/v1 StatefulSet": &appsv1.StatefulSet{}, "policy/v1 PodDisruptionBudget": &policyv1.PodDisruptionBudget{},
			"batch/v1 CronJob": &batchv1.CronJob{}, "batch/v1 Job": &batchv1.Job{},
		}[head.APIVersion+" "+head.Kind]
		if !isKnown {
			t.Fatalf("unknown kind %s in API version %s", head.Kind, head.APIVersion)
		}

		must(t, yaml.UnmarshalStrict(doc, object))
		o[head.Kind+"/"+head.Name] = object
	}
}

func readManifests(t *testing.T) objects {
	t.Helper()
	all := objects{}
	for _, file := range []string{"gamed.yaml", "backup.yaml", "restore.yaml"} {
		text, err := os.ReadFile(file)
		must(t, err)
		all.decode(t, text)
	}
	return all
}

func find[T any](t *testing.T, all objects, name string) *T {
	t.Helper()
	object, ok := all[reflect.TypeFor[T]().Name()+"/"+name].(*T)
	if !ok {
		t.Fatalf("%T %s not found among %q", object, name, slices.Sorted(maps.Keys(all)))
	}
	return object
}

func TestSelectors_MatchOnlyNodes(t *testing.T) {
	all := readManifests(t)
	set := find[appsv1.StatefulSet](t, all, "gamed")
	backup := find[batchv1.CronJob](t, all, "gamed-backup").Spec.JobTemplate.Spec.Template
	restore := find[batchv1.Job](t, all, "gamed-restore").Spec.Template
	selectors := map[string]map[string]string{"the stateful set": set.Spec.Selector.MatchLabels,
		"the disruption budget": find[policyv1.PodDisruptionBudget](t, all, "gamed").Spec.Selector.MatchLabels}
	for _, name := range []string{"gamed-nodes", "gamed-players", "gamed-admin"} {
		selectors[name] = find[corev1.Service](t, all, name).Spec.Selector
	}

	for name, selector := range selectors {
		takes := func(pod corev1.PodTemplateSpec) bool {
			return !slices.ContainsFunc(slices.Collect(maps.Keys(selector)), func(key string) bool { return pod.Labels[key] != selector[key] })
		}
		if !takes(set.Spec.Template) || takes(backup) || takes(restore) {
			t.Errorf("selector of %s = %v, want it to match the nodes and no job", name, selector)
		}
	}
}

func TestManifests_RestoredVolumeMatches(t *testing.T) {
	all := readManifests(t)
	set := find[appsv1.StatefulSet](t, all, "gamed")
	restored := find[corev1.PersistentVolumeClaim](t, all, "data-gamed-0")
	template := set.Spec.VolumeClaimTemplates[0]
	if !reflect.DeepEqual(restored.Spec, template.Spec) || !maps.Equal(restored.Labels, set.Spec.Selector.MatchLabels) {
		t.Errorf("restore.yaml and gamed.yaml differ in the volume of gamed-0: %+v", restored)
	}
}

// Kubernetes takes a pod out of its services when preStop begins, and counts preStop as a part of the grace period.
func TestPod_HasTimeToDrain(t *testing.T) {
	pod := find[appsv1.StatefulSet](t, readManifests(t), "gamed").Spec.Template.Spec
	container := pod.Containers[0]
	setting := slices.IndexFunc(container.Env, func(e corev1.EnvVar) bool { return e.Name == "GAMED_DRAIN_TIMEOUT" })
	drain, err := time.ParseDuration(container.Env[setting].Value)
	must(t, err)

	delay := time.Duration(container.Lifecycle.PreStop.Sleep.Seconds) * time.Second
	grace := time.Duration(*pod.TerminationGracePeriodSeconds) * time.Second
	if delay < 5*time.Second || grace <= delay+drain {
		t.Errorf("preStop = %v, drain timeout = %v, grace period = %v; want preStop >= 5s and grace > preStop + drain", delay, drain, grace)
	}
}
