package player

import (
	"testing"
	"time"

	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/player/accounts"
	"gamed/internal/store/state"
)

func TestFormats(t *testing.T) {
	s := session{id: "session", node: envelope.NodeID{Name: "a", Boot: 9}, conn: 5, isText: true, role: "host",
		startOffset: 1, highestLostRef: 2, attempt: 3, topics: []string{"chat:a"}}
	s.replies = replyCache{highestRef: 9, highestEvicted: 6, retryRefs: []uint64{4}}
	s.openCalls = []openCall{{ref: 5}}
	p := &Entity{session: &s, local: NewLocal(tally.NewSet(tally.NewGate()))}
	var sections state.Change
	p.putReplySection(&sections, cachedReply{ref: 7, seq: 2, fingerprint: 3, frame: []byte("frame")})
	p.putRefWatermarksSection(&sections)
	p.putOpenCallsSection(&sections)
	recorder, now := p.local.Recorder, time.Unix(3, 0)
	recorder.Add(now, tally.Origin{}, "quiz:a", "round", 0, 1)
	recorder.Add(now, tally.Origin{}, "quiz:a", "round", 1, -2)
	recorder.SetScore(now, tally.Origin{}, "quiz:a", "round", part.Scored{Label: "Ann", Score: 7})
	recorder.Commit(now, contributor{p})
	recorder.Record(&sections, &p.contributions)
	withAge := session{id: "session", conn: 5, openedAtMS: 7}
	displaced := session{id: "session", lostConn: 5, isDisplaced: true, openedAtMS: 7}
	matched := session{id: "session", conn: 5, openedAtMS: 7, matches: []string{"cards:a"}}
	envelopetest.Golden(t, envelopetest.Bytes{Name: "session", Encoded: s.appendEncoded(nil)},
		envelopetest.Bytes{Name: "session whose gateway was declared dead", Encoded: displaced.appendEncoded(nil)},
		envelopetest.Bytes{Name: "session with the age of its socket", Encoded: withAge.appendEncoded(nil)},
		envelopetest.Bytes{Name: "session with a match", Encoded: matched.appendEncoded(nil)},
		envelopetest.Bytes{Name: "answers and tallies", Encoded: sections.Append(nil)},
		envelopetest.Bytes{Name: "account", Encoded: envelope.Marshal(&accounts.State{Link: accounts.Alias, Peer: "guest-a", IsClaimed: true,
			Erasure: accounts.Erased, ErasedAt: 1, ErasureID: 2, FormerAccount: "bob", Ban: accounts.Ban{Reason: "spam", Until: 3}})})
}
