//go:build integration

package upgrades

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/envelope"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/slowlink"
	"gamed/internal/testkit/tier"
)

// worldTiles is the size of a world, in tiles of 15 KB. It does not fit into a socket's buffers, so a slow client needs pacing.
const worldTiles = 80

// viewer is a client that has logged in, and will join a world.
type viewer struct {
	*client.Client
	name, topic string
}

// TestPredecessor_LargeViews puts the room, the player and the socket on either release. The store is down while the views are sent.
func TestPredecessor_LargeViews(t *testing.T) {
	tier.Require(t, tier.Full)
	old, next := buildReleases(t)
	database := storetest.StartPostgres(t)
	c := startCluster(t, old, "--store="+database.URL(t))
	c.restart(c.nodeOf(old), next)

	var viewers []viewer
	slow := client.Options{Dialer: slowlink.Dialer(40_000)}
	for _, room := range []release{old, next} {
		topic := c.buildWorld(room)
		for _, player := range []release{old, next} {
			for _, gateway := range []release{old, next} {
				for speed, o := range map[string]client.Options{"fast": {}, "slow": slow} {
					o.Name = c.nameOwnedBy(player, envelope.PlayerPrefix, fmt.Sprintf("%s-%s-room-%s-player-%s-gateway",
						speed, room.name, player.name, gateway.name))
					viewers = append(viewers, viewer{Client: c.dial(gateway, o), name: o.Name, topic: topic})
				}
			}
		}
	}

	database.Kill(t)
	var all sync.WaitGroup
	for _, v := range viewers {
		all.Go(func() { v.checkView(t) })
	}
	all.Wait()

	database.Start(t)
	c.awaitHealthy()
}

func (v viewer) checkView(t *testing.T) {
	began := time.Now()
	if _, err := v.Join(t.Context(), v.topic); err != nil {
		t.Errorf("%s: Join: %v", v.name, err)
		return
	}

	var world struct{ Tiles []string }
	state, err := v.State(t.Context(), v.topic)
	if err == nil {
		err = state.Decode(&world)
	}
	if connects := v.Stats().Connects; err != nil || len(world.Tiles) != worldTiles || connects != 1 {
		t.Errorf("%s: got %d tiles with %d connections, error %v, want %d with one", v.name, len(world.Tiles), connects, err, worldTiles)
	}
	t.Logf("%s: %d tiles after %v", v.name, len(world.Tiles), time.Since(began).Round(time.Millisecond))
}

// buildWorld returns the topic of a room on a node of one release. A member keeps it in memory.
func (c *mixedCluster) buildWorld(owner release) (topic string) {
	id := c.nameOwnedBy(owner, "world/", "large")
	topic = "world:" + id
	builder := c.dial(owner, client.Options{Name: "builder-" + id})
	_, err := builder.Join(c.t.Context(), topic)
	testkit.Must(c.t, err)
	_, err = builder.Call(c.t.Context(), topic, "resize", map[string]any{"tiles": worldTiles})
	testkit.Must(c.t, err)
	return topic
}

// nameOwnedBy appends a number to stem, so that the entity belongs to a node of one release.
func (c *mixedCluster) nameOwnedBy(r release, keyPrefix, stem string) (name string) {
	number := 0
	testkit.Await(c.t, "a key of the "+r.name+" release", func() bool {
		number++
		name = fmt.Sprint(stem, "-", number)
		owner, _, err := c.Locate(c.t.Context(), keyPrefix+name)
		return err == nil && c.releases[owner] == r
	})
	return name
}

// dial connects a client that stays at a node of one release.
func (c *mixedCluster) dial(gateway release, o client.Options) *client.Client {
	o.DialTimeout = testkit.Timeout
	o.CallTimeout = testkit.Timeout
	conn, err := client.Dial(c.t.Context(), []string{c.Process(c.nodeOf(gateway)).Players}, o)
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	if c.releases[conn.Node()] != gateway {
		c.t.Fatalf("%s was redirected to node %s, want a node of the %s release", o.Name, conn.Node(), gateway.name)
	}
	return conn
}
