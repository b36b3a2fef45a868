package entity

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// awaitedAnswer is a task or call of a part whose result the part has not handled yet.
type awaitedAnswer struct {
	topic string // of the part
	tag   string
	task  string      // the name of the task; "": it is a call
	arg   []byte      // the argument of a task that the next owner starts again
	held  *part.Reply // a result whose handler has not run yet. It is not persisted
	ref   uint64      // of a task that runs
}

// scheduledFailure is a result that is reported to its part at a set time: awaited.held if that is set, and otherwise unavailable.
type scheduledFailure struct {
	at      time.Time
	awaited *awaitedAnswer
}

// upgradeRetryDelay is the retry delay for a reply that this version of the game has no handler for. The entity's next owner, which may run
// another version, retries at once.
const upgradeRetryDelay = 24 * time.Hour

var timedOut = part.Failed(protocol.CodeUnavailable, -1, "no reply before the deadline")

func tooManyOpen(what string) *part.Reply {
	text := fmt.Sprintf("not sent: a player or room may have at most %d open %s; wait for their results", actor.MaxCalls.Value(), what)
	return new(part.Failed(protocol.CodeUnavailable, -1, text))
}

func (r *Runtime) scheduleFailure(at time.Time, awaited *awaitedAnswer) {
	r.dirty |= awaited.sectionFlag()
	r.failures = append(r.failures, scheduledFailure{at, awaited})
}

// eachAwaitedAnswer calls f with all tasks and scheduled failures, in no order.
func (r *Runtime) eachAwaitedAnswer(f func(*awaitedAnswer)) {
	r.tasks.Each(f)
	for i := range r.failures {
		f(r.failures[i].awaited)
	}
}

// IsAwaitingAnswer reports whether the entity still awaits the result of a request or task that was begun for this topic.
func (r *Runtime) IsAwaitingAnswer(topic string) (isAwaiting bool) {
	r.eachAwaitedAnswer(func(a *awaitedAnswer) { isAwaiting = isAwaiting || a.topic == topic })
	for _, q := range r.Requests() {
		isAwaiting = isAwaiting || q.FromTopic == topic
	}
	return isAwaiting
}

// startTask begins a task. It starts when the handler's changes are committed.
func (r *Runtime) startTask(w *shard.Worker, t *awaitedAnswer, arg []byte) {
	if r.deps.Tasks.RestartsAfterMove(t.topic, t.task) {
		t.arg = append([]byte{}, arg...)
	}
	r.dirty |= t.sectionFlag()
	var ok bool
	if t.ref, ok = r.tasks.Add(t, w.Now().Add(r.deps.Tasks.MaxDuration(t.topic, t.task))); !ok {
		t.held = tooManyOpen("tasks")
		r.scheduleFailure(w.Now(), t)
		return
	}
	r.sendToTaskPool(&tasks.Start{Key: r.Key, Ref: t.ref, Topic: t.topic, Name: t.task, Arg: arg})
}

// stopTasks cancels the tasks that a part began with this tag, also those whose failure is not reported yet.
func (r *Runtime) stopTasks(topic, tag string) {
	r.failures = slices.DeleteFunc(r.failures, func(f scheduledFailure) bool {
		isStopped := f.awaited.topic == topic && f.awaited.tag == tag
		if isStopped {
			r.dirty |= f.awaited.sectionFlag()
		}
		return isStopped
	})
	r.tasks.Each(func(t *awaitedAnswer) {
		if t.topic == topic && t.tag == tag {
			r.tasks.Take(t.ref)
			r.dirty |= t.sectionFlag()
			r.sendToTaskPool(&tasks.Stop{Key: r.Key, Ref: t.ref})
		}
	})
}

// sendToTaskPool sends m once the entity's state is persisted, unless the store is unavailable. A task's external side effects cannot be
// undone, so a power cut must not undo its cause.
func (r *Runtime) sendToTaskPool(m envelope.Message) {
	r.Outbox.SendAfterFlush(r.Outbox.Barrier, r.deps.Replica.Router.Self(), envelope.Pack("", m))
}

// completeTask ignores the result of a task whose deadline has passed.
func (r *Runtime) completeTask(w *shard.Worker, ref uint64, a part.Reply) {
	if t, isOpen := r.tasks.Take(ref); isOpen {
		r.dirty |= t.sectionFlag()
		r.reportAnswerToPart(w, t, a)
	}
}

// reportAnswerToPart gives a reply to the part that waits for it. If the entity is in quarantine, the reply is dropped, and the part gets a
// timeout when the quarantine ends.
func (r *Runtime) reportAnswerToPart(w *shard.Worker, awaited *awaitedAnswer, a part.Reply) {
	if !r.isRoom && r.host.(AccountHost).IsDrained() {
		return
	}
	if left := r.Quarantine.Remaining(w.Now()); left > 0 {
		r.scheduleFailure(w.Now().Add(left), awaited)
		return
	}

	result := resultUnknown
	if p := r.PartOf(awaited.topic); p != nil {
		result = r.invoke(w, p, awaited.handler(), func(c *part.Context) { p.Impl().OnReply(c, awaited.tag, a.Code, envelope.AnswerPayload(a)) })
	}
	switch result {
	case resultUnknown:
		r.scheduleFailure(w.Now().Add(upgradeRetryDelay), awaited)
	case resultHeld:
		if awaited.held == nil {
			awaited.held = new(a)
			awaited.held.Code = protocol.Code(strings.Clone(string(a.Code)))
			awaited.held.Text = strings.Clone(a.Text)
			awaited.held.Payload = bytes.Clone(a.Payload)
		}
		r.scheduleFailure(r.nextHandlerRetryTime(w), awaited)
	case resultDone, resultFailed, resultUndone:
	}
}

// handler returns the result's handler, whose name it parses from the tag. Package game builds a tag from the kind of handler, a space, the
// name, NUL, and the argument.
func (c *awaitedAnswer) handler() part.Handler {
	head, _, _ := strings.Cut(c.tag, "\x00")
	_, name, _ := strings.Cut(head, " ")
	return part.Handler{Kind: part.OnResult, Name: name}
}

// reportDueFailures fails the tasks whose deadline has passed, and reports the scheduled failures that are due.
func (r *Runtime) reportDueFailures(w *shard.Worker) {
	for _, ref := range r.tasks.Expired(w.Now()) {
		r.completeTask(w, ref, timedOut)
	}

	for left := len(r.failures); left > 0 && len(r.failures) > 0; left-- { // a handler may stop tasks that are in the list, or add some
		next := r.failures[0]
		r.failures = r.failures[1:]
		if next.at.After(w.Now()) {
			r.failures = append(r.failures, next)
			continue
		}
		r.dirty |= next.awaited.sectionFlag()
		r.reportAnswerToPart(w, next.awaited, *cmp.Or(next.awaited.held, &timedOut))
	}
}
