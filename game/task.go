package game

import (
	"context"
	"errors"
	"time"

	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/internal/part/typed"
	"gamed/protocol"
)

// Task is slow work, such as an HTTP call, that runs outside the handlers. A node runs up to 64 instances of each Task concurrently and
// queues 1,024 more, so one hung service does not delay other tasks. One player or room gets at most half of each limit.
type Task[In, Out any] struct {
	// Name identifies the task within its part.
	Name string
	// Run does the work. It must return when ctx is cancelled: after Timeout, when the node stops, when the part leaves the node, or by
	// Stop. It must not touch the part's state, because the part's handlers run concurrently. [OnResult] gets its result.
	Run func(ctx context.Context, in In) (Out, error)
	// Timeout limits one attempt: default 10 s, at most 1 min. An attempt that takes longer fails with unavailable.
	Timeout time.Duration
	// MaxAttempts limits the attempts for a task that keeps failing: default 1, at most 10.
	MaxAttempts int
	// Backoff is the delay before the first retry: default 200 ms. It doubles with each retry, up to 10 s.
	Backoff time.Duration
	// PerSecond limits how many attempts a node starts per second for one kind of part; 0: no limit. When more than 30 seconds' worth of
	// attempts are queued, Start fails with busy.
	PerSecond float64
	// RestartOnFailover restarts the task when the part moves or its node dies. The task may then run twice. Without it, OnResult gets
	// unavailable instead, and does not know whether the work was done.
	RestartOnFailover bool
}

// Start queues the task. It runs once the handler's change is persisted or, while the store is down, replicated to other nodes.
//
// The error is a [*Refusal]: busy if the queue is full, and invalid if in exceeds 16 KiB when encoded. Start panics if the part has no
// [OnResult] for the task.
func (t *Task[In, Out]) Start(c AnyContext, in In) error {
	ctx := c.baseContext()
	arg := Event[In](t.Name).encodeForPart(in)
	typed.RequireHandler(ctx, "game.OnResult", t.Name)

	name := taskName(c, t.Name)
	switch err := ctx.raw().Tasks.Room(ctx.raw().Me, name); {
	case errors.Is(err, part.ErrTasks):
		return Refuse(protocol.CodeBusy, "%s: %v", t.Name, err)
	case err != nil:
		return Refuse(protocol.CodeInvalid, "%s: %v", t.Name, err)
	case len(arg) > maxTaskArgBytes:
		return Refuse(protocol.CodeInvalid, "%s: the argument of a task is too long", t.Name)
	}

	tag := typed.EncodeTag(handlerID{Kind: "game.OnResult", Name: t.Name}, part.Payload(arg))
	ctx.raw().AddEffect(part.Effect{Kind: part.EffectStartTask, Event: name, Payload: part.Payload(arg), Name: tag})
	return nil
}

const maxTaskArgBytes = 16 << 10

// Stop cancels this part's tasks with this argument. OnResult does not run for them.
func (t *Task[In, Out]) Stop(c AnyContext, in In) {
	tag := typed.EncodeTag(handlerID{Kind: "game.OnResult", Name: t.Name}, part.Payload(Event[In](t.Name).encodeForPart(in)))
	c.baseContext().raw().AddEffect(part.Effect{Kind: part.EffectStopTask, Name: tag})
}

// OnResult gets the result of a task. err is nil or a [*Refusal]: internal if Run failed, unavailable after a timeout or a crash.
//
// Run's error is logged. err has its text only if it came from [Refuse], so it is safe to pass err on to a client.
// Put outcomes that the handler must tell apart into Out.
func OnResult[S any, C AnyContext, In, Out any](t *Task[In, Out], f func(s *S, c C, in In, out Out, err error)) Handler[S, C] {
	decode := mustDecoder[In](t.Name)
	out := typed.MustCodec[Out](t.Name, codec.Own)
	raw := &part.Task{
		Timeout:           t.Timeout,
		MaxAttempts:       t.MaxAttempts,
		Backoff:           t.Backoff,
		PerSecond:         t.PerSecond,
		RestartOnFailover: t.RestartOnFailover,
	}
	raw.Run = func(ctx context.Context, arg part.Payload) (part.Payload, error) {
		result, err := t.Run(ctx, decode(Payload(arg)))
		if refusal, ok := errors.AsType[*Refusal](err); ok {
			return nil, part.TaskRefusal(refusal.Text)
		}
		if err != nil {
			return nil, err
		}
		return typed.EncodePayload(out, &result), nil
	}

	id := handlerID{Kind: "game.OnResult", Name: t.Name}
	h := answerHandler(id, codec.Unchecked, f)
	return newHandler(id, func(l *handlers[S, C]) {
		var kind C
		l.tasks[taskName(kind, t.Name)] = raw
		h.register(l)
	})
}

// taskName is the runtime's name of a task. The two parts of a game may have different tasks of the same name.
func taskName(c AnyContext, name string) string {
	if _, isRoom := c.(*RoomContext); isRoom {
		return "room/" + name
	}
	return "player/" + name
}
