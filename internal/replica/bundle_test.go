package replica

import (
	"reflect"
	"testing"

	"gamed/internal/envelope"
)

func TestBundlePushes_KeepsOrderForEachNode(t *testing.T) {
	var o Outbox
	want := map[uint64][]uint64{}
	for ref := range uint64(9000) {
		e := envelope.Envelope{Kind: envelope.Push, Topic: "bingo:hall", Ref: ref, Payload: make([]byte, 100)}
		if ref%1000 == 0 {
			e.Kind = envelope.Detach
		}
		node := envelope.NodeID{Boot: 1 + ref%3}
		o.ToNode(node, &e)
		want[node.Boot] = append(want[node.Boot], ref)
	}
	o.batch.bundlePushes()

	got := map[uint64][]uint64{}
	for _, m := range o.batch.list {
		if size := len(m.env.Payload); size > maxBundleBytes.Value()+200 {
			t.Errorf("a bundle has %d bytes, want at most one push above the limit", size)
		}
		for push := range m.env.Pushes {
			got[m.node.Boot] = append(got[m.node.Boot], push.Ref)
		}
	}
	if len(o.batch.list) > 50 || !reflect.DeepEqual(got, want) {
		t.Errorf("%d envelopes, same order: %v; want at most 50, and the same order", len(o.batch.list), reflect.DeepEqual(got, want))
	}
}
