package trivia

import (
	"net/netip"
	"strings"
	"testing"
	"time"

	"gamed/game/gametest"
	"gamed/protocol"
)

func oneQuestion(access Access) Show {
	return Show{Questions: []Question{{Text: "?", Choices: []string{"a", "b"}, Answer: 1, Seconds: 10}}, Prize: 100, Pause: 3,
		NeedsApproval: true, HasPages: true, HasExport: true, Access: access}
}

func (h hall) withRole(name, role string) *gametest.Player {
	h.Player(name).SetRole(role)
	return h.Player(name)
}

func TestShow_BelongsToItsHosts(t *testing.T) {
	h := open(t, oneQuestion(Access{Hosts: []string{"aide"}}), "ann")
	other := h.withRole("other", "host")
	other.Refused(protocol.CodeForbidden, friday, "open", oneQuestion(Access{}).Payload())
	payload := gametest.JSON(`{"q":1,"answers":[0],"player":"ann","island":"a"}`)
	for event := range strings.FieldsSeq("status start next pause resume close skip correct ban approve abort give_up export") {
		other.Refused(protocol.CodeForbidden, friday, event, payload)
	}

	aide := h.withRole("aide", "host")
	aide.OK(friday, "open", oneQuestion(Access{Hosts: []string{"other"}}).Payload())
	other.Refused(protocol.CodeForbidden, friday, "status", nil)
	aide.OK(friday, "abort", nil)
	h.Advance(time.Second)
	other.Refused(protocol.CodeForbidden, friday, "export", nil)

	h.host.OK(friday, "open", oneQuestion(Access{}).Payload())
	aide.Refused(protocol.CodeForbidden, friday, "status", nil)
	h.Player("without-authentication").OK(friday, "status", nil)
}

func TestBranch_HidesCorrectAnswersFromOtherHosts(t *testing.T) {
	a := newArchipelago(t, 1, 0)
	a.host.SetRole("host")
	a.host.OK(a.topic, "open", oneQuestion(Access{}).Payload())
	a.pass(time.Second)

	other := a.hub.Player("other")
	other.SetRole("host")
	other.Refused(protocol.CodeForbidden, a.topic+".0", "status", nil)
}

func TestHost_PrizeLimitedByToken(t *testing.T) {
	h := open(t, oneQuestion(Access{}), "ann")
	h.host.SetScope(99)
	h.host.Refused(protocol.CodeForbidden, friday, "open", oneQuestion(Access{}).Payload())
	h.start()
	h.answer("ann", 1, 1)
	h.result()
	h.pause()

	h.host.Refused(protocol.CodeForbidden, friday, "approve", nil)
	h.host.Refused(protocol.CodeForbidden, friday, "approve", approval{Prize: 1000})
	h.host.OK(friday, "approve", approval{Prize: 99})
	h.Advance(time.Second)
	h.holds("ann", 99)
}

func TestBridge_LimitedByToken(t *testing.T) {
	for side, name := range []string{"island", "hub"} {
		t.Run(name, func(t *testing.T) {
			a := newArchipelago(t, 1, 1)
			island := a.islands[0]
			bridge := island.pumps[0].ends[side]
			bridge.SetRole("bridge")
			bridge.SetScope(99, a.topic)
			prizeOnIsland := func() int64 { return island.Player("ann").OK(a.topic+".0", "stage", nil).Int("prize") }

			a.host.OK(a.topic, "open", oneQuestion(Access{}).Payload())
			a.pass(3 * time.Second)
			if prizeOnIsland() != 0 || !strings.Contains(island.refusal, "--max-prize") {
				t.Errorf("prize on the island = %d, bridge error = %s; want 0 and a hint at --max-prize", prizeOnIsland(), island.refusal)
			}

			bridge.SetScope(100, a.topic)
			a.pass(3 * time.Second)
			if prizeOnIsland() != 100 {
				t.Errorf("prize on the island with a higher token limit = %d, want 100", prizeOnIsland())
			}
		})
	}
}

func TestShow_RestrictsEntry(t *testing.T) {
	h := open(t, oneQuestion(Access{Code: "Secret7"}))
	guest := h.withRole("guest-1", "guest")
	for _, event := range []string{"stage", "join"} {
		guest.Refused(protocol.CodeForbidden, friday, event, nil)
		guest.Refused(protocol.CodeForbidden, friday, event, entryRequest{Code: "secret8"})
		if answer := guest.OK(friday, event, entryRequest{Code: "secret7"}).String(); strings.Contains(answer, "ecret7") {
			t.Errorf("%s leaks the entry code: %s", event, answer)
		}
	}

	h.host.OK(friday, "open", oneQuestion(Access{Entry: Accounts}).Payload())
	h.withRole("guest-2", "guest").Refused(protocol.CodeForbidden, friday, "join", nil)
	h.join("ann")

	for _, wrong := range []Access{{Entry: "friends"}, {Entry: WithCode}, {Code: "short"}, {Entry: Accounts, Code: "Secret7"}} {
		h.host.Refused(protocol.CodeInvalid, friday, "open", oneQuestion(wrong).Payload())
	}
}

func TestShow_GateAppliesToEarlyJoiners(t *testing.T) {
	for _, access := range []Access{{Code: "Secret7"}, {Entry: Accounts}} {
		h := open(t, oneQuestion(Access{}))
		h.withRole("guest-early", "guest").OK(friday, "join", nil)
		h.withRole("ann", "").OK(friday, "join", entryRequest{Code: "Secret7"})

		h.host.OK(friday, "open", oneQuestion(access).Payload())
		h.start()
		h.refused(protocol.CodeForbidden, "guest-early", 1, 1)
		h.answer("ann", 1, 1)
		h.result()
		h.pause()
		h.host.OK(friday, "approve", nil)
		h.Advance(time.Second)
		h.holds("ann", 100)
	}
}

func TestApproval_ListsWinnersSharingAddress(t *testing.T) {
	show := oneQuestion(Access{})
	show.Kind = Points
	h := open(t, show, "ann", "eve-1", "eve-2", "eve-3", "yan", "zoe")
	h.start()
	for _, p := range []struct {
		name, address string
		choice        int64
	}{
		{"ann", "192.0.2.1", 1}, {"eve-1", "192.0.2.66", 1}, {"eve-2", "192.0.2.66", 1}, {"eve-3", "192.0.2.66", 0},
		{"yan", "192.0.2.2", 0}, {"zoe", "192.0.2.2", 0},
	} {
		h.Player(p.name).SetNetwork(netip.MustParseAddr(p.address))
		h.Player(p.name).OK(friday, "nick", nickname{Nick: "N"})
		h.answer(p.name, 1, p.choice)
	}
	h.result()
	h.pause()

	h.has(h.host.OK(friday, "status", nil), `"shared_addresses":[{"winners":["eve-1","eve-2"],"others":1}]`, `"player":"ann","nick":"N",`)
	h.host.OK(friday, "ban", gametest.JSON(`{"player":"eve-1"}`))
	h.has(h.host.OK(friday, "status", nil), `"shared_addresses":[{"winners":["eve-2"],"others":2}]`)
}
