package cluster

import (
	"bytes"
	"errors"
	"regexp"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/logging/metric"
)

// newKeyring returns nil when there are no keys.
func newKeyring(keys [][]byte) (*memberlist.Keyring, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	return memberlist.NewKeyring(keys, keys[0])
}

// SetGossipKeys rotates the keys without interrupting gossip. From the next packet on, the first key encrypts, and every key decrypts. A
// cluster that was started without keys cannot get any, and a cluster with keys cannot lose its last one.
func (c *Cluster) SetGossipKeys(keys [][]byte) error {
	ring := c.gossip.conf.Keyring
	if ring == nil || len(keys) == 0 {
		return errors.New("enabling or disabling gossip encryption requires a restart")
	}
	if err := validateGossipKeys(keys); err != nil {
		return err
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return replaceKeys(ring, keys)
}

// RecheckCertificates closes the links whose certificates would be rejected on a new connection. Call it when the trusted CAs have changed.
func (c *Cluster) RecheckCertificates() { c.mesh.RecheckCertificates() }

// replaceKeys puts one or two keys into the ring, in their order. memberlist can remove a key without a race only if it is the last one in
// the ring. So the ring never has more than two, which validateGossipKeys ensures.
func replaceKeys(ring *memberlist.Keyring, keys [][]byte) error {
	drop := func(keep func([]byte) bool) error {
		for _, k := range ring.GetKeys()[1:] {
			if !keep(k) {
				return ring.RemoveKey(k)
			}
		}
		return nil
	}

	if ring.UseKey(keys[0]) != nil { // the ring does not have the key yet
		if err := drop(func([]byte) bool { return false }); err != nil {
			return err
		}
		if err := errors.Join(ring.AddKey(keys[0]), ring.UseKey(keys[0])); err != nil {
			return err
		}
	}

	if err := drop(func(k []byte) bool { return len(keys) > 1 && bytes.Equal(k, keys[1]) }); err != nil {
		return err
	}
	if len(keys) > 1 {
		return ring.AddKey(keys[1])
	}
	return nil
}

// gossipRefusalCounters counts messages from nodes that do not belong to this cluster. memberlist reports them only in its log. A test
// fails if the texts in that log change.
type gossipRefusalCounters struct{ key, label prometheus.Counter }

// newGossipRefusalCounters registers the counters.
func newGossipRefusalCounters(reg prometheus.Registerer) *gossipRefusalCounters {
	vec := metric.Of(reg, "cluster").Counters("gossip_refused_total",
		"Gossip packets and connections rejected, because of an unknown key or another cluster's name.", "reason")
	return &gossipRefusalCounters{key: vec.WithLabelValues("key"), label: vec.WithLabelValues("cluster")}
}

var keyErrorPattern = regexp.MustCompile("Decrypt packet failed|no installed keys could decrypt|" +
	"encryption is configured but remote state is not encrypted|remote state is encrypted and encryption is not configured")

// countRefusalInLogLine checks whether a line of memberlist's log reports a sender from outside the cluster. A nil receiver counts nothing.
func (c *gossipRefusalCounters) countRefusalInLogLine(line []byte) {
	switch {
	case c == nil:
	case bytes.Contains(line, []byte("unacceptable label")):
		c.label.Inc()
	case keyErrorPattern.Match(line):
		c.key.Inc()
	}
}
