package ops

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/admin"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

var (
	supervisionQuery = newQuery("supervision", (*Service).handleWorkerStatusQuery)
	deadLettersQuery = newQuery("deadletters", (*Service).handleListDeadLetters)
)

func init() {
	implement(admin.GetSupervision, (*Service).Supervision)
	implement(admin.ListDeadLetters, (*Service).DeadLetters)
}

// handleWorkerStatusQuery does not ask the workers: it has to show those that are blocked and would not respond.
func (s *Service) handleWorkerStatusQuery(context.Context, none) (admin.SupervisedNode, error) {
	now := time.Now()
	out := admin.SupervisedNode{Node: s.router.Self().Name, Dispatch: s.opt.Config.Dispatch, DeadLetters: s.deadLetters.Total(),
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

	banned, total := s.listQuarantined(now)
	out.Quarantines = total
	for _, q := range banned {
		out.Quarantined = append(out.Quarantined, admin.QuarantinedEntity{Key: q.Key, LeftMS: q.Left.Milliseconds()})
	}
	return out, nil
}

// listQuarantined returns the entities in quarantine on this node, and how often an entity was quarantined here. Entities that have moved
// to another node are left out of the list.
func (s *Service) listQuarantined(now time.Time) (list []actor.Quarantined, total uint64) {
	list, total = s.deadLetters.Quarantined(now)
	table := s.router.Table()
	self := s.router.Self()
	return slices.DeleteFunc(list, func(q actor.Quarantined) bool {
		owner, ok := table.OwnerOf(shard.PartitionOf(q.Key))
		return ok && owner != self
	}), total
}

// RecordQuarantine records that a restored entity is in quarantine.
func (s *Service) RecordQuarantine(key string, until time.Time) {
	s.deadLetters.AddQuarantined(key, time.Now(), until)
}

// maxLetterBytes bounds one node's response, in bytes. If the dead letters need more, first the stacks of older letters are left out, then
// the older letters themselves.
const maxLetterBytes = 256 << 10

// maxUndeliveredListed bounds the undelivered durable messages in one node's response. Each has at most 900 bytes.
const maxUndeliveredListed = 250

// compareByUrgency sorts the undelivered durable messages before the panics, and the newest first.
func compareByUrgency(a, b admin.DeadLetter) int {
	return cmp.Or(min(len(b.ID), 1)-min(len(a.ID), 1), b.Time.Compare(a.Time), strings.Compare(a.Node, b.Node))
}

func (s *Service) handleListDeadLetters(_ context.Context, r deadLettersRequest) (admin.DeadLettersPage, error) {
	kept, total := s.deadLetters.List()
	letters := slices.SortedFunc(slices.Values(s.listUndeliveredMessages()), compareByUrgency)
	page := admin.DeadLettersPage{DeadLetters: letters[:min(len(letters), r.Limit, maxUndeliveredListed)], Total: total + uint64(len(letters))}
	bytes := 0
	for _, l := range slices.Backward(kept) {
		row := admin.DeadLetter{Time: l.At, Node: s.router.Self().Name, Key: l.Key, What: l.What, Bytes: l.Size, Cause: l.Cause}
		if !l.QuarantinedUntil.IsZero() {
			row.Quarantined = &l.QuarantinedUntil
		}
		bytes += len(l.Key) + len(l.What) + len(l.Cause) + 200
		if bytes > maxLetterBytes || len(page.DeadLetters) == r.Limit {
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

// liveNodes returns the nodes that can be asked: those of this name, or all if it is "".
func (s *Service) liveNodes(nameFilter string) (nodes []shard.NodeID, err error) {
	for _, m := range s.cluster.Members() {
		if m.State != "dead" && (nameFilter == "" || m.Node.Name == nameFilter) {
			nodes = append(nodes, m.Node)
		}
	}
	if len(nodes) == 0 {
		return nil, fmt.Errorf("%w: no live node is called %q", admin.ErrNotFound, nameFilter)
	}
	return nodes, nil
}

// Supervision implements admin.GetSupervision.
func (s *Service) Supervision(ctx context.Context, _ admin.None) (out admin.Supervision, _ error) {
	nodes, _ := s.liveNodes("") // this node is one of them
	var errs []error
	out.Nodes, errs = supervisionQuery.askEach(ctx, s, nodes, none{})
	for i, err := range errs {
		if err != nil {
			out.Nodes[i] = admin.SupervisedNode{Node: nodes[i].Name, Workers: []admin.SupervisedWorker{},
				Quarantined: []admin.QuarantinedEntity{}, Error: err.Error()}
		}
	}

	slices.SortFunc(out.Nodes, func(a, b admin.SupervisedNode) int { return strings.Compare(a.Node, b.Node) })
	return out, nil
}

// DeadLetters implements admin.ListDeadLetters.
func (s *Service) DeadLetters(ctx context.Context, q admin.DeadLettersQuery) (admin.DeadLettersPage, error) {
	nodes, err := s.liveNodes(q.Node)
	if err != nil {
		return admin.DeadLettersPage{}, err
	}

	pages, errs := deadLettersQuery.askEach(ctx, s, nodes, deadLettersRequest{Limit: q.Limit})
	var out admin.DeadLettersPage
	for i, p := range pages {
		if errs[i] != nil {
			out.Errors = append(out.Errors, nodes[i].Name+": "+errs[i].Error())
		}
		out.DeadLetters = append(out.DeadLetters, p.DeadLetters...)
		out.Total += p.Total
		out.Errors = append(out.Errors, p.Errors...)
	}

	slices.SortStableFunc(out.DeadLetters, compareByUrgency)
	out.DeadLetters = out.DeadLetters[:min(len(out.DeadLetters), q.Limit)]
	return out, nil
}
