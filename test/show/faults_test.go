//go:build integration && unix

package show

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/games/trivia"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// faultKind is a fault with its timeline for cluster.ParseFaults. In it, BEGIN and END stand for times, LENGTH for the time between them,
// and X, Y and Z for the nodes in a random order.
type faultKind struct {
	name     string
	nodes    int
	timeLine string
}

var faultKinds = []faultKind{
	{"a silent machine", 3, "BEGIN:stop X"},
	{"a restart of the only node", 1, "BEGIN:kill X; END:start X"},
	{"a pause", 3, "BEGIN:stop X LENGTH"},
	{"a kill", 3, "BEGIN:kill X; END:start X"},
	{"a drain", 3, "BEGIN:drain X"},
	{"a split", 3, "BEGIN:split X|Y,Z; END:heal"},
	{"a lost majority", 3, "BEGIN:stop X LENGTH; BEGIN:stop Y LENGTH"},
	{"a restart of all", 3, "BEGIN:kill X; BEGIN:kill Y; BEGIN:kill Z; END:start X; END:start Y; END:start Z"},
}

// drawTimeLine lets the fault begin within showTime, and last 0.5 to 12 s.
func (k faultKind) drawTimeLine(random *rand.Rand, showTime time.Duration) string {
	begin := time.Duration(random.Int64N(showTime.Milliseconds())) * time.Millisecond
	length := time.Duration(500+random.IntN(11_500)) * time.Millisecond
	words := []string{"BEGIN", begin.String(), "END", (begin + length).String(), "LENGTH", length.String()}

	names := cluster.HostNames(k.nodes)
	for i, node := range random.Perm(k.nodes) {
		words = append(words, "XYZ"[i:i+1], names[node])
	}
	return strings.NewReplacer(words...).Replace(k.timeLine)
}

// This test plays shows on real processes, each with a fault at a random moment. The checker of gamed load compares each
// player's lives, points and prize with what the player did. The seeds cycle through the kinds of fault, with and without points.
func TestShow_FairUnderRandomFaults(t *testing.T) {
	long(t)
	for seed := range tier.Seeds(t, tier.Pick(2, 2, 2*len(faultKinds)), 0) {
		turn := int((seed - 1) % uint64(2*len(faultKinds)))
		fault := faultKinds[turn%len(faultKinds)]
		kind := []string{trivia.Elimination, trivia.Points}[(turn+turn/len(faultKinds))%2]
		t.Run(fmt.Sprintf("seed %d, %s, %s", seed, fault.name, kind), func(t *testing.T) {
			playShowWithFault(t, seed, fault, tier.Pick(200, 200, 3000), scenario.ShowOptions{Kind: kind, IsBare: seed%3 == 0})
		})
	}
}

// TestCheaters_WithoutFaults has the tightest limits, because only lag can explain a delay.
func TestCheaters_WithoutFaults(t *testing.T) {
	long(t)
	for _, show := range []scenario.ShowOptions{
		{Kind: trivia.Points, Questions: 2, Seconds: 3, Cheaters: 16},
		{Kind: trivia.Elimination, Questions: 2, Seconds: 3, Cheaters: 16, Branches: 2},
	} {
		t.Run(show.Kind, func(t *testing.T) {
			site := scenario.Site{Seed: tier.Seed(t), Nodes: testkit.StartNodes(t, cluster.NodesOptions{Count: 3}), Players: 80}
			report, err := scenario.PlayShow(t.Context(), site, show)
			testkit.Exact(t, report, err)
			if c := report.Cheating; c.Accepted == 0 || c.Accepted == c.Sent {
				t.Errorf("%d of the cheaters' %d answers were accepted, want some but not all", c.Accepted, c.Sent)
			}
		})
	}
}

// TestCheaters_WithRandomFaults plays shows in which a tenth of the players cheat. The seeds vary the fault, the kind of show, the branches
// and the grace period.
func TestCheaters_WithRandomFaults(t *testing.T) {
	long(t)
	players := tier.Pick(80, 80, 300)
	for seed := range tier.Seeds(t, tier.Pick(1, 1, len(faultKinds)), 0) {
		random := rand.New(rand.NewPCG(seed, 1))
		fault := faultKinds[seed%uint64(len(faultKinds))]
		show := scenario.ShowOptions{
			Cheaters: players / 10,
			Kind:     []string{trivia.Elimination, trivia.Points}[random.IntN(2)],
			Branches: []int{0, 4}[random.IntN(2)],
			Grace:    []float64{0.3, 2}[random.IntN(2)],
		}
		name := fmt.Sprintf("seed %d, %s, %s, %d branches", seed, fault.name, show.Kind, show.Branches)
		t.Run(name, func(t *testing.T) { playShowWithFault(t, seed, fault, players, show) })
	}
}

func playShowWithFault(t *testing.T, seed uint64, fault faultKind, players int, show scenario.ShowOptions) {
	show.Questions = tier.Pick(2, 2, 3)
	show.Seconds = tier.Pick(4.0, 4, 10)
	show.Pause = 2
	showTime := time.Duration(float64(show.Questions) * (show.Seconds + show.Pause) * float64(time.Second))
	timeLine := fault.drawTimeLine(rand.New(rand.NewPCG(seed, 0)), showTime)
	t.Log(timeLine)

	faults, err := cluster.ParseFaults(timeLine)
	testkit.Must(t, err)

	// In a private network, a restarted node keeps its address.
	testkit.Must(t, netlab.Check())
	lab, err := netlab.New(t.Context(), cluster.HostNames(fault.nodes)...)
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, lab.Close()) })

	args := []string{"--data-dir", filepath.Join(t.TempDir(), "{node}"), "--expect", fmt.Sprint(fault.nodes),
		"--connections-per-address", "off", "--new-connections-per-address", "off"}
	nodes := testkit.StartNodes(t, cluster.NodesOptions{Count: fault.nodes, Args: args, Lab: lab, AtOnce: true})
	faults.Nodes = nodes

	site := scenario.Site{Seed: seed, Nodes: nodes, Players: players, Faults: faults}
	report, err := scenario.PlayShow(t.Context(), site, show)
	testkit.Exact(t, report, err)
}
