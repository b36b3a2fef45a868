package cluster

import (
	"sync"

	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
)

// reportCache caches the last report of each peer. A report comes with every heartbeat, lists all links, and seldom changes. Decoding each
// one would make an idle node's work quadratic in the cluster size. The zero value is empty. It is safe for concurrent use.
type reportCache struct {
	mu     sync.Mutex // guards byName
	byName map[string]cachedReport
}

type cachedReport struct {
	encoded string
	report  *consensus.Report
}

// decodeReport returns a peer's report. The caller must not change it.
func (c *reportCache) decodeReport(peerName string, encoded []byte) (*consensus.Report, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	last, isKnown := c.byName[peerName]
	if isKnown && last.encoded == string(encoded) {
		return last.report, nil
	}

	report := new(consensus.Report)
	if err := envelope.Unmarshal(encoded, report); err != nil {
		return nil, err
	}

	if c.byName == nil || len(c.byName) > consensus.MaxMembers { // some of them have left
		c.byName = map[string]cachedReport{}
	}
	c.byName[peerName] = cachedReport{encoded: string(encoded), report: report}
	return report, nil
}
