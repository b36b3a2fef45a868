package game

import (
	"context"
	"time"

	"gamed/internal/codec"
	"gamed/internal/part"
	"gamed/protocol"
)

// Task is slow work, such as an HTTP call, that runs outside the handlers. A node runs 64 at a time and queues 1,024.
type Task[In, Out any] struct {
	Name      string
	Run       func(ctx context.Context, in In) (Out, error) // must return when ctx ends
	Timeout   time.Duration                                 // of one try: 10 s, at most 1 min
	Tries     int                                           // until one succeeds: 1, at most 10
	Pause     time.Duration                                 // between tries: 200 ms, doubling
	PerSecond float64                                       // tries per node and kind of part; 0: no limit
	Again     bool                                          // after a crash: run again, instead of failing
}

// Start runs the task when the handler's change is safe. It fails with busy if the queue is full, and with invalid above 16 KiB.
func (t *Task[In, Out]) Start(c AnyContext, in In) error {
	ctx := c.common()
	arg := Event[In](t.Name).encodeOwn(in)
	ctx.need("OnResult", t.Name)

	switch err := ctx.raw.Go(taskName(c, t.Name), arg, tagOf(hook{"OnResult", t.Name}, arg)); err {
	case nil:
		return nil
	case part.ErrTasks:
		return Refuse(protocol.CodeBusy, "%s: %v", t.Name, err)
	default:
		return Refuse(protocol.CodeInvalid, "%s: %v", t.Name, err)
	}
}

// Stop ends this part's tasks with this argument, without a result.
func (t *Task[In, Out]) Stop(c AnyContext, in In) {
	c.common().raw.StopTask(tagOf(hook{"OnResult", t.Name}, Event[In](t.Name).encodeOwn(in)))
}

// OnResult gets the result of a task. err is nil or a [*Refusal]: internal if Run failed, unavailable after a timeout or a crash.
func OnResult[S any, C AnyContext, In, Out any](t *Task[In, Out], f func(s *S, c C, in In, out Out, err error)) Handler[S, C] {
	decode := ownReader[In](t.Name)
	out := codecOf[Out](t.Name, codec.Own)
	raw := &part.Task{Timeout: t.Timeout, Tries: t.Tries, Pause: t.Pause, PerSecond: t.PerSecond, Again: t.Again}
	raw.Run = func(ctx context.Context, arg Payload) (Payload, error) {
		result, err := t.Run(ctx, decode(arg))
		if err != nil {
			return nil, err
		}
		return encode(out, &result), nil
	}

	h := answerHandler(hook{"OnResult", t.Name}, codec.Unchecked, f)
	return Handler[S, C]{h.hook, func(l *handlers[S, C]) {
		var kind C
		l.tasks[taskName(kind, t.Name)] = raw
		h.add(l)
	}}
}

// taskName is the runtime's name of a task. The two parts of a game may have different tasks of the same name.
func taskName(c AnyContext, name string) string {
	if _, isRoom := c.(*RoomContext); isRoom {
		return "room/" + name
	}
	return "player/" + name
}
