package cluster

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"gamed/internal/testkit/simnet"
	"gamed/internal/testkit/tier"
)

// chaos injects random faults: cuts of all kinds, deaths, restarts and packet loss.
type chaos struct {
	*world
	chance *rand.Rand
	change func(*Options)
	least  int // the minimum number of running nodes
}

func (c *chaos) some(n int) int { return c.chance.IntN(n) }

func (c *chaos) span(most time.Duration) time.Duration {
	return time.Duration(c.chance.Int64N(int64(most)))
}

// step injects one fault, and returns a description of it.
func (c *chaos) step() string {
	i := c.some(5)
	j := c.some(5)
	switch c.some(10) {
	case 0:
		what := []simnet.Traffic{simnet.Packets, simnet.Streams, simnet.All}[c.some(3)]
		c.oneWay([]int{i}, []int{j}, what)
		return fmt.Sprintf("cut %d from %d to %d", what, i+1, j+1)
	case 1:
		c.part([]int{i}, []int{j}, simnet.All)
		return fmt.Sprintf("cut %d and %d", i+1, j+1)
	case 2:
		a := []int{}
		b := []int{}
		for k := range 5 {
			if c.some(2) == 0 {
				a = append(a, k)
			} else {
				b = append(b, k)
			}
		}
		c.part(a, b, simnet.All)
		return fmt.Sprintf("partition %v from %v", a, b)
	case 3, 4:
		c.calm()
		return "heal"
	case 5:
		c.net.SetWeather(simnet.Weather{Delay: c.span(20 * time.Millisecond), Jitter: 1 + c.span(100*time.Millisecond),
			Loss: c.chance.Float64() / 4, Double: c.chance.Float64() / 10, Late: c.chance.Float64() / 5})
		return "packet loss and delay"
	case 6, 7:
		if n := c.nodes[i]; n == nil || n.over() {
			c.start(i, 5, c.change)
			return fmt.Sprintf("start %d", i+1)
		}
		if len(c.live()) <= c.least {
			return "nothing"
		}
		if c.some(2) == 0 {
			c.kill(i)
			return fmt.Sprintf("kill %d", i+1)
		}
		c.fell(i)
		return fmt.Sprintf("power off %d", i+1)
	}

	c.net.Sever(hostOf(i), hostOf(j))
	return fmt.Sprintf("reset %d and %d", i+1, j+1)
}

// calm clears all network faults.
func (c *chaos) calm() {
	all := []int{0, 1, 2, 3, 4}
	c.part(all, all, 0)
	c.net.SetWeather(simnet.Weather{Delay: time.Millisecond, Jitter: time.Millisecond})
}

// Soon after the last fault there must be one table that contains all running nodes. Terms may only have grown. Under quorum, two nodes
// must never have acted as owners of the same partition.
func TestSimChaos(t *testing.T) {
	seeds := tier.Pick[uint64](1, 1, 3)
	if h := simHours(); h > 0 {
		seeds = uint64(50 * h)
	}

	for _, policy := range []string{Available, Quorum} {
		for seed := tier.FirstSeed(); seed < tier.FirstSeed()+seeds; seed++ {
			t.Run(fmt.Sprintf("%s %d", policy, seed), func(t *testing.T) {
				simulate(t, func(w *world) {
					w.seed = seed
					c := &chaos{world: w, chance: rand.New(rand.NewPCG(seed, 2)), change: playsOn, least: 1}
					if policy == Quorum {
						c.change = quorate
						c.least = 4
					}

					c.form(5, c.change)
					if policy == Quorum {
						defer c.watch()()
					}

					for round := range 3 {
						for range 2 + c.some(6) {
							w.story = append(w.story, fmt.Sprintf("%v %s", time.Since(w.began), c.step()))
							time.Sleep(c.span(15 * time.Second))
						}

						w.story = append(w.story, fmt.Sprintf("%v calm", time.Since(w.began)))
						c.calm()
						for i := range 5 {
							if n := c.nodes[i]; n == nil || n.over() {
								c.start(i, 5, c.change)
							}
						}

						w.within(30*time.Second, fmt.Sprintf("common table after round %d", round+1), w.whole)
						if policy == Available {
							w.within(90*time.Second, "complete placement", w.placed)
						}
						time.Sleep(c.span(30 * time.Second))
					}
					w.checkOrder()
				})
			})
		}
	}
}
