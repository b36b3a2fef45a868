package branch

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/part"
)

// count is a round that a room is adding up.
type count struct {
	sum
	Begun   time.Time
	From    []string // the followers whose sums it has
	Beats   int      // since it began
	Waited  int      // beats in which only a minority was missing
	IsStale bool     // branches: the runtime is still collecting for an earlier request
}

// repeatEvery is the number of beats after which a request is repeated. A follower may have missed it in a gap, or a power cut may have
// taken its sum back.
const repeatEvery = 3

func (q request) key() string {
	if q.IsPeek {
		return part.PeekPrefix + q.Round
	}
	return q.Round
}

func (r *Room) beginCount(c *part.Context, q request) {
	_, isRunning := c.Entries.Get(countsTable, q.key())
	store(c, countsTable, q.key(), count{sum: sum{Request: q}, Begun: c.At, IsStale: isRunning})
	r.HasCounted = true
	if !r.place.isBranch() {
		return
	}
	if !isRunning {
		c.Collect(q.key())
	}

	c.Cancel(touchTimer)
	if q.IsPeek {
		r.OpenRound = q.Round
		c.After(touchTimer, touchEvery)
	}
}

// requested takes a request to the follower of this name. It reports whether a count has begun.
func (r *Room) requested(c *part.Context, name string, q *request) bool {
	running, isRunning := load[count](c, countsTable, q.key())
	if isRunning && running.Request.ID == q.ID || slices.Contains(q.Except, name) {
		return false
	}

	q.Except = nil
	if last, ok := load[sum](c, lastTable, "sum"); ok && last.Request.key() == q.key() { // to collect again could open the round once more
		last.Request = *q
		r.report(c, report{Sum: &last})
		return false
	}

	r.beginCount(c, *q)
	return true
}

// Collected implements part.Collected. Only branches collect.
func (r *Room) Collected(c *part.Context, key string, t part.Tally, missing part.Uncounted) {
	n, ok := load[count](c, countsTable, key)
	switch {
	case !ok:
	case n.IsStale: // the sum may lack what the parts did after the last notice
		c.Entries.Delete(countsTable, key)
		r.beginCount(c, n.Request)
	case n.Request.ID == 0: // see touchEvery
		c.Entries.Delete(countsTable, key)
	default:
		n.Tally = t
		n.Missing = missing
		r.finish(c, &n)
	}
	r.flush(c)
}

// addSum takes one sum for each follower and request.
func (r *Room) addSum(c *part.Context, from string, s *sum) {
	p := r.Followers[from]
	n, ok := load[count](c, countsTable, s.Request.key())
	isAwaited := ok && n.Request.ID == s.Request.ID && !slices.Contains(n.From, from)
	if !isAwaited || p.IsOut {
		return
	}

	n.From, p.Delay = append(n.From, from), c.At.Sub(n.Begun)
	n.Tally.Merge(s.Tally)
	n.Missing.Players += s.Missing.Players
	n.Missing.Holes = append(n.Missing.Holes, s.Missing.Holes...)

	if len(s.Missing.Partitions) > 0 { // branches count at slightly different times, so they may lack different partitions
		hole := n.hole(c)
		hole.Partitions = append(hole.Partitions, make([]byte, max(0, len(s.Missing.Partitions)-len(hole.Partitions)))...)
		for i, bits := range s.Missing.Partitions {
			hole.Partitions[i] |= bits
		}
	}

	store(c, countsTable, n.Request.key(), n)
	if len(r.awaited(&n)) == 0 { // not in this call: if the game's handler failed, the follower would seem not to have reported
		c.After(finishTimer, 0)
	}
}

func eachCount(c *part.Context, f func(*count)) {
	var keys []string
	c.Entries.Each(countsTable, func(e part.Entry) bool { keys = append(keys, e.Key); return true })
	for _, key := range keys {
		n, _ := load[count](c, countsTable, key)
		f(&n)
	}
}

// hole returns what the count lacks of this cluster.
func (n *count) hole(c *part.Context) *part.Hole {
	cluster, _ := c.Cluster.Island()
	i := slices.IndexFunc(n.Missing.Holes, func(h part.Hole) bool { return h.Island == cluster })
	if i < 0 {
		i = len(n.Missing.Holes)
		n.Missing.Holes = append(n.Missing.Holes, part.Hole{Island: cluster})
	}
	return &n.Missing.Holes[i]
}

// awaited returns the followers whose sums a count waits for.
func (r *Room) awaited(n *count) []string {
	hasNoPart := func(name string) bool { return r.Followers[name].IsOut || slices.Contains(n.From, name) }
	return slices.DeleteFunc(slices.Sorted(maps.Keys(r.Followers)), hasNoPart)
}

// lacksMinority reports whether more than half of the islands have reported; without islands, of the branches. These islands must still be
// connected. Otherwise it may be the hub that is cut off, and then nobody must be given up.
func (r *Room) lacksMinority(c *part.Context, n *count) bool {
	var all, reported [2]int // branches and islands
	for name, p := range r.Followers {
		kind := min(p.Origin, 1)
		if !p.IsOut {
			all[kind]++
		}
		if isThere := p.Origin == 0 || island(name, p).IsConnected(c.At); isThere && !p.IsOut && slices.Contains(n.From, name) {
			reported[kind]++
		}
	}

	kind := min(all[1], 1)
	return 2*reported[kind] > all[kind]
}

// reviewCounts repeats requests, and gives up the followers for which a count has waited long enough. It counts beats, not time: if the hub
// stands still, the sums that wait outside must still count.
func (r *Room) reviewCounts(c *part.Context) {
	r.WaitingSince = time.Time{}
	r.WaitsFor = ""
	if r.place.isBranch() {
		return
	}

	eachCount(c, func(n *count) {
		n.Beats++
		if r.lacksMinority(c, n) {
			n.Waited++
			r.giveUp(c, r.awaited(n), time.Duration(n.Waited)*beat)
		}
		if r.finishIfWhole(c, n) || n.Beats < repeatEvery {
			return
		}
		r.WaitingSince, r.WaitsFor = cmp.Or(r.WaitingSince, n.Begun), strings.Join(r.awaited(n), ", ")
		if n.Beats%repeatEvery == 0 {
			n.Request.Except = n.From
			r.cue(c, cue{Steps: []step{{Count: &n.Request}}})
		}
	})
}

// giveUp stops waiting for the followers whose time is up.
func (r *Room) giveUp(c *part.Context, names []string, waited time.Duration) {
	for _, name := range names {
		p, patience := r.Followers[name], r.Patience()
		if c.At.Sub(p.Seen) <= patience { // this island may be waiting for silent partitions, and then for a branch
			patience *= 3
		}
		p.IsOut = patience > 0 && waited > patience
	}
}

// finishIfWhole finishes a count that waits for nobody, and names the followers that it lacks. Otherwise it saves the count.
func (r *Room) finishIfWhole(c *part.Context, n *count) bool {
	if len(r.awaited(n)) > 0 {
		store(c, countsTable, n.Request.key(), *n)
		return false
	}

	n.Missing.Islands, _ = c.Cluster.Island()
	for _, name := range slices.Sorted(maps.Keys(r.Followers)) {
		p, isCounted := r.Followers[name], slices.Contains(n.From, name)
		switch place, isBranch := PlaceOf(name); {
		case !isCounted && isBranch:
			hole := n.hole(c)
			hole.Branches = append(hole.Branches, place.Branch)
		case isCounted && !isBranch:
			n.Missing.Islands += " " + name
		}
		if !isCounted {
			n.Missing.Players += p.members(c.At)
		}
	}

	r.finish(c, n)
	return true
}

// finish gives a sum to the room above, or to the game.
func (r *Room) finish(c *part.Context, n *count) {
	c.Entries.Delete(countsTable, n.Request.key())
	if r.isLead() {
		r.Audience = r.members(c)
		r.run(c, func() { r.RoomPart.Collected(c, n.Request.key(), n.Tally, n.Missing) })
		return
	}
	r.report(c, report{Sum: &n.sum})
	if !n.Request.IsPeek {
		store(c, lastTable, "sum", n.sum)
	}
}

// Lacks reports whether a sum over branches lacks the player of this context.
func Lacks(c *part.Context, u part.Uncounted) bool {
	cluster, _ := c.Cluster.Island()
	if u.Islands != "" && !strings.Contains(" "+u.Islands+" ", " "+cluster+" ") {
		return true
	}
	return slices.ContainsFunc(u.Holes, func(h part.Hole) bool {
		place, _ := PlaceOf(c.Me.Topic)
		isInside := slices.Contains(h.Branches, place.Branch) || c.Tallies.IsAmong(part.Uncounted{Partitions: h.Partitions})
		return h.Island == cluster && isInside
	})
}
