package part

import (
	"encoding/base64"
	"fmt"
	"strings"
)

// TallyRequestOfV2 decodes a request that gamed 0.2 has stored as one string. A room that was stopped for the upgrade during a tally would
// otherwise wait for its result forever. Use it only for such stored data.
func TallyRequestOfV2(stored string) TallyRequest {
	text, isRead := strings.CutPrefix(stored, "\xff")
	if !isRead {
		return FinalTally(stored)
	}

	var q Query
	_, scanErr := fmt.Sscanf(text, ".query %x %x %q %s", &q.From, &q.To, &q.Event, &q.Arg)
	arg, err := base64.RawStdEncoding.DecodeString(q.Arg)
	q.Arg = string(arg)
	switch {
	case scanErr != nil || err != nil:
		return TallyRequest{Kind: TallyPeek, Round: text}
	case q.To == 0:
		return TallyRequest{Kind: TallyQuery, Query: q}
	}
	return TallyRequest{Kind: TallyScan, Query: q}
}
