package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/cluster"
	"gamed/internal/entity/part"
	"gamed/internal/repeat"
	"gamed/internal/state"
	"gamed/protocol"
)

// conflicts is this node's part of the conflict log. A conflict is a command that one side of a split acknowledged, but that does not
// count since the split has healed. The log is bounded and safe for concurrent use.
type conflicts struct {
	mu      sync.Mutex // guards the fields below
	seq     uint64
	kept    []admin.Conflict // oldest first
	bytes   int
	dropped uint64

	total prometheus.Counter
}

// Bounds of the log. When it is full, the oldest rows are dropped.
const (
	maxConflictBytes = 64 << 20
	maxShown         = 2000 // longest payload or answer in a row, in characters; the rest is cut off
)

func newConflicts(reg prometheus.Registerer) *conflicts {
	c := &conflicts{total: prometheus.NewCounter(prometheus.CounterOpts{Namespace: "gamed", Name: "conflicts_total",
		Help: "Commands that one side of a split had acknowledged, and that were refused when this node executed them again, or are not repeatable."})}
	reg.MustRegister(c.total, prometheus.NewCounterFunc(prometheus.CounterOpts{Namespace: "gamed", Name: "conflicts_dropped_total",
		Help: "Conflicts that the log of this node had no more room for."}, func() float64 {
		c.mu.Lock()
		defer c.mu.Unlock()
		return float64(c.dropped)
	}))
	return c
}

// add appends a row and gives it an ID. first is true if there was no row in the minute before it: then the node also logs a warning.
func (c *conflicts) add(row admin.Conflict) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.total.Inc()
	first = len(c.kept) == 0 || row.Time.Sub(c.kept[len(c.kept)-1].Time) > time.Minute
	c.seq++
	row.ID = strconv.FormatUint(c.seq, 10) + "-" + row.Node
	c.kept = append(c.kept, row)
	c.bytes += size(&row)
	n := 0
	for ; c.bytes > maxConflictBytes; n++ {
		c.bytes -= size(&c.kept[n])
		c.kept[n] = admin.Conflict{}
		c.dropped++
	}
	c.kept = c.kept[n:]
	return first
}

// size returns about how many bytes of memory a row takes.
func size(row *admin.Conflict) int {
	n := 300 + len(row.Key) + len(row.From) + len(row.Payload) + len(row.First) + len(row.Now)
	for _, s := range row.Sent {
		n += 16 + len(s)
	}
	return n
}

// page returns at most limit rows that are older than a place, newest first.
func (c *conflicts) page(before place, limit int) admin.ConflictsPage {
	c.mu.Lock()
	defer c.mu.Unlock()
	page := admin.ConflictsPage{Conflicts: []admin.Conflict{}, Dropped: c.dropped}
	for i := len(c.kept) - 1; i >= 0 && len(page.Conflicts) < limit; i-- {
		if placeOf(&c.kept[i]).less(before) {
			page.Conflicts = append(page.Conflicts, c.kept[i])
		}
	}
	return page
}

// place is the position of a row in the logs of all nodes, which are sorted by time. The zero place is newer than every row.
type place struct {
	at int64 // Unix nanoseconds
	id string
}

func placeOf(row *admin.Conflict) place { return place{row.Time.UnixNano(), row.ID} }

func (p place) less(q place) bool {
	return q == place{} || cmp.Or(cmp.Compare(p.at, q.at), strings.Compare(p.id, q.id)) < 0
}

func (p place) String() string { return strconv.FormatInt(p.at, 36) + "." + p.id }

func parsePlace(cursor string) (p place, err error) {
	if cursor == "" {
		return p, nil
	}
	at, id, _ := strings.Cut(cursor, ".")
	n, err := strconv.ParseInt(at, 36, 64)
	if err != nil || id == "" {
		return p, fmt.Errorf("%w: cursor", admin.ErrInvalid)
	}
	return place{n, id}, nil
}

// Conflict adds a command to the conflict log: the other side of a split acknowledged it, and it does not count any more. now is the
// answer that the command got when this side executed it again.
func (s *Service) Conflict(key string, c *repeat.Command, now part.Answer) {
	row := admin.Conflict{Time: time.Now(), Node: s.router.Self().Name, Key: key, From: c.From, Session: c.Session[:min(len(c.Session), 6)], Ref: c.Ref,
		Topic: c.Topic, Event: c.Event, Payload: shown(c.Payload), First: answerShown(c.First), Now: answerShown(now), Sent: []string{}}
	if c.Whole() {
		row.First, row.Now = "", "the commands of the two sides could not be compared (too many, or after gamed forget): this state does not count"
	}
	for _, m := range c.Sent {
		row.Sent = append(row.Sent, m.To+" "+m.Event+" "+shown(m.Payload))
	}
	if s.conflicts.add(row) {
		s.events.add("conflict", row.Node, "after a split some acknowledged commands do not count: see gamed conflicts")
		s.opt.Log.Warn("after a split some acknowledged commands do not count: see gamed conflicts", "first", key, "event", c.Event)
	}
}

// LateWrite adds a state that the store has refused to the conflict log.
func (s *Service) LateWrite(key string, sections state.Sections, why string) {
	if s.conflicts.add(admin.Conflict{Time: time.Now(), Node: s.router.Self().Name, Key: key, Payload: shown(repeat.Parts(sections)), Now: why, Sent: []string{}}) {
		s.opt.Log.Warn("the store refused states, because it knows a newer owner: see gamed conflicts", "first", key)
	}
}

// answerShown formats an answer for operators.
func answerShown(a part.Answer) string {
	switch a.Code {
	case "":
		return "none yet"
	case protocol.CodeOK:
		return strings.TrimSpace(string(a.Code) + " " + shown(a.Payload))
	}
	return strings.TrimSpace(string(a.Code) + " " + a.Text)
}

var sessionID = regexp.MustCompile(`[0-9a-f]{32}`)

// shown formats a sequence of msgpack values as JSON for operators. Texts that look like a session's ID are cut to their first 6
// characters, because whoever knows the whole ID can take over the session.
func shown(b []byte) string {
	var out []byte
	for rest := b; len(rest) > 0 && len(out) < maxShown; {
		c := protocol.NewCursor(rest)
		value, ok := c.Raw()
		if ok && len(out) > 0 {
			out = append(out, ' ')
		}
		text, err := protocol.AppendJSON(out, value)
		if !ok || err != nil {
			break
		}
		out, rest = text, c.Rest()
	}
	text := sessionID.ReplaceAllStringFunc(strings.ToValidUTF8(string(out), "?"), func(id string) string { return id[:6] + "…" })
	if runes := []rune(text); len(runes) > maxShown {
		text = string(runes[:maxShown]) + "…"
	}
	return text
}

// Conflicts implements admin.Source. The cursor is the place of the last row on the page before.
func (s *Service) Conflicts(ctx context.Context, cursor string, limit int) (admin.ConflictsPage, error) {
	if _, err := parsePlace(cursor); err != nil {
		return admin.ConflictsPage{}, err
	}
	nodes := s.router.Table().Nodes
	pages := make([]admin.ConflictsPage, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, queryTimeout)
			defer cancel()
			if err := s.peers.ask(ctx, n, "conflicts", strconv.Itoa(limit)+" "+cursor, &pages[i]); err != nil {
				pages[i].Errors = []string{n.Name + ": " + err.Error()}
			}
		})
	}
	wg.Wait()
	return joinConflicts(pages, limit), nil
}

// joinConflicts merges the pages of several nodes into one, newest first.
func joinConflicts(pages []admin.ConflictsPage, limit int) admin.ConflictsPage {
	out := admin.ConflictsPage{Conflicts: []admin.Conflict{}}
	for _, p := range pages {
		out.Conflicts = append(out.Conflicts, p.Conflicts...)
		out.Errors = append(out.Errors, p.Errors...)
		out.Dropped += p.Dropped
	}
	slices.SortFunc(out.Conflicts, func(a, b admin.Conflict) int {
		if placeOf(&a).less(placeOf(&b)) {
			return 1
		}
		return -1
	})
	if len(out.Conflicts) > limit {
		out.Conflicts = out.Conflicts[:limit]
		out.Cursor = placeOf(&out.Conflicts[limit-1]).String()
	}
	return out
}

// conflictsPage answers the query "conflicts". It returns one row more than the limit, so that the asking node sees whether there are
// more.
func (s *Service) conflictsPage(arg string) (admin.ConflictsPage, error) {
	first, cursor, _ := strings.Cut(arg, " ")
	limit, err := strconv.Atoi(first)
	before, perr := parsePlace(cursor)
	if err != nil || perr != nil || limit < 1 {
		return admin.ConflictsPage{}, fmt.Errorf("%w: limit or cursor", admin.ErrInvalid)
	}
	return s.conflicts.page(before, limit+1), nil
}

// Forget implements admin.Source.
func (s *Service) Forget(ctx context.Context, node string) error {
	awaited := s.stored.Forget(ctx, node)
	err := s.cluster.Forget(ctx, node)
	switch {
	case awaited && (errors.Is(err, cluster.ErrUnknown) || errors.Is(err, cluster.ErrLive)): // only its disk was missing
	case errors.Is(err, cluster.ErrUnknown):
		return fmt.Errorf("%w: %w", admin.ErrNotFound, err)
	case errors.Is(err, cluster.ErrLive):
		return fmt.Errorf("%w: %w", admin.ErrConflict, err)
	case err != nil:
		return fmt.Errorf("%w: %w", admin.ErrUnavailable, err)
	}
	return nil
}
