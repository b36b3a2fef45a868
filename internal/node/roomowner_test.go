//go:build integration

package node

import (
	"fmt"
	"testing"

	"gamed/internal/testkit"
	"gamed/protocol"
)

// TestSpeakersOutliveTheRoomsHome: players talk in a room when a node is killed. It is the room's owner, the players' owner, or both. The
// players need not repeat anything: everybody hears each text once and in order.
func TestSpeakersOutliveTheRoomsHome(t *testing.T) {
	texts := size(1200, 3000)
	for name, c := range map[string]struct{ gateway, owner, home int }{ // in each case node 1 is killed
		"home":                    {0, 0, 1},
		"home, from another node": {2, 0, 1},
		"owner":                   {0, 1, 2},
		"both":                    {0, 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := startCluster(t, 3, nil)
			room := "chat:" + named(t, chatKey, nodes[c.home], nil)
			ear := dial(t, named(t, playerKey, nodes[0], nodes[1]), nodes[0])
			ear.call(room, "join", nil)
			mouth := rawDial(t, nodes[c.gateway], protocol.Hello{Name: named(t, playerKey, nodes[c.owner], nodes[2])})
			mouth.call(1, room, "join", nil)
			done := make(chan error, 1)
			go func() { done <- mouth.speak(room, texts) }()
			testkit.Await(t, "talk", func() bool { return len(ear.said()) > texts/4 })
			nodes[1].Kill()

			if err := <-done; err != nil {
				t.Fatal(err)
			}

			var want []string
			for n := range texts {
				want = append(want, fmt.Sprint(n))
			}
			ear.hears(want)
		})
	}
}
