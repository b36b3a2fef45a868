package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/admin"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// supervision answers the question "supervision". It does not ask the workers: it has to show those that are blocked and would not
// answer.
func (s *Service) supervision() admin.SupervisedNode {
	now := time.Now()
	out := admin.SupervisedNode{Node: s.router.Self().Name, Dispatch: s.opt.Config.Dispatch, DeadLetters: s.dead.Total(),
		Workers: []admin.SupervisedWorker{}, Quarantined: []admin.QuarantinedEntity{}}
	out.Entities, _ = s.workers.Entities()
	for _, w := range s.workers.Status() {
		state := w.Level.String()
		if w.Refusing && w.For == 0 {
			state = "resting"
		}
		out.Workers = append(out.Workers,
			admin.SupervisedWorker{Worker: w.Name, State: state, Entities: w.Entities, Mailbox: w.Waiting, Restarts: w.Restarts,
				Key: w.Key, What: w.What, RunningMS: w.For.Milliseconds()})
	}

	banned, total := s.quarantined(now)
	out.Quarantines = total
	for _, q := range banned {
		out.Quarantined = append(out.Quarantined, admin.QuarantinedEntity{Key: q.Key, LeftMS: q.Left.Milliseconds()})
	}
	return out
}

// quarantined returns the entities in quarantine on this node, and how often an entity was quarantined here. Entities that have moved to
// another node are left out of the list.
func (s *Service) quarantined(now time.Time) (list []actor.Quarantined, total uint64) {
	list, total = s.dead.Quarantined(now)
	table := s.router.Table()
	self := s.router.Self()
	return slices.DeleteFunc(list, func(q actor.Quarantined) bool {
		owner, ok := table.OwnerOf(shard.PartitionOf(q.Key))
		return ok && owner != self
	}), total
}

// Banned records that a restored entity is in quarantine.
func (s *Service) Banned(key string, until time.Time) { s.dead.AddQuarantined(key, time.Now(), until) }

// maxLetterBytes bounds one node's answer, in bytes. If the dead letters need more, first the stacks of older letters are left out, then
// these letters.
const maxLetterBytes = 256 << 10

// maxKeptListed bounds the letters of Deliver in one node's answer. Each has at most 900 bytes.
const maxKeptListed = 250

// byUrgency sorts the letters of Deliver before the panics, and the newest first.
func byUrgency(a, b admin.DeadLetter) int {
	return cmp.Or(min(len(b.ID), 1)-min(len(a.ID), 1), b.Time.Compare(a.Time), strings.Compare(a.Node, b.Node))
}

// deadLetters answers the question "deadletters". arg is the largest number of letters.
func (s *Service) deadLetters(arg string) (admin.DeadLettersPage, error) {
	limit, err := strconv.Atoi(arg)
	if err != nil || limit < 1 {
		return admin.DeadLettersPage{}, fmt.Errorf("%w: limit", admin.ErrInvalid)
	}

	kept, total := s.dead.List()
	letters := slices.SortedFunc(slices.Values(s.keptLetters()), byUrgency)
	page := admin.DeadLettersPage{DeadLetters: letters[:min(len(letters), limit, maxKeptListed)], Total: total + uint64(len(letters))}
	bytes := 0
	for _, l := range slices.Backward(kept) {
		row := admin.DeadLetter{Time: l.At, Node: s.router.Self().Name, Key: l.Key, What: l.What, Bytes: l.Size, Cause: l.Cause}
		if !l.QuarantinedUntil.IsZero() {
			row.Quarantined = &l.QuarantinedUntil
		}
		bytes += len(l.Key) + len(l.What) + len(l.Cause) + 200
		if bytes > maxLetterBytes || len(page.DeadLetters) == limit {
			break
		}
		if bytes+len(l.Stack) <= maxLetterBytes/2 {
			bytes += len(l.Stack)
			row.Stack = l.Stack
		}
		page.DeadLetters = append(page.DeadLetters, row)
	}
	return page, nil
}

// living returns the nodes that can be asked: those of this name, or all if it is "".
func (s *Service) living(name string) (nodes []shard.NodeID, err error) {
	for _, m := range s.cluster.Members() {
		if m.State != "dead" && (name == "" || m.Node.Name == name) {
			nodes = append(nodes, m.Node)
		}
	}
	if len(nodes) == 0 {
		return nil, fmt.Errorf("%w: no live node is called %q", admin.ErrNotFound, name)
	}
	return nodes, nil
}

// Supervision implements admin.Source.
func (s *Service) Supervision(ctx context.Context) (out admin.Supervision) {
	nodes, _ := s.living("") // this node is one of them
	out.Nodes = askEach(ctx, s, nodes, "supervision", "", func(node string, err error) admin.SupervisedNode {
		return admin.SupervisedNode{Node: node, Workers: []admin.SupervisedWorker{}, Quarantined: []admin.QuarantinedEntity{}, Error: err.Error()}
	})
	slices.SortFunc(out.Nodes, func(a, b admin.SupervisedNode) int { return strings.Compare(a.Node, b.Node) })
	return out
}

// DeadLetters implements admin.Source.
func (s *Service) DeadLetters(ctx context.Context, node string, limit int) (admin.DeadLettersPage, error) {
	nodes, err := s.living(node)
	if err != nil {
		return admin.DeadLettersPage{}, err
	}

	pages := askEach(ctx, s, nodes, "deadletters", strconv.Itoa(limit), func(node string, err error) admin.DeadLettersPage {
		return admin.DeadLettersPage{Errors: []string{node + ": " + err.Error()}}
	})
	var out admin.DeadLettersPage
	for _, p := range pages {
		out.DeadLetters = append(out.DeadLetters, p.DeadLetters...)
		out.Total += p.Total
		out.Errors = append(out.Errors, p.Errors...)
	}

	slices.SortStableFunc(out.DeadLetters, byUrgency)
	out.DeadLetters = out.DeadLetters[:min(len(out.DeadLetters), limit)]
	return out, nil
}
