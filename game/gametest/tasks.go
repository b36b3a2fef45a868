package gametest

import (
	"context"
	"runtime/debug"

	"gamed/game"
	"gamed/internal/entity/part"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/protocol"
)

// job is a running task. Its part has not stopped it.
type job struct {
	task  *part.Task
	arg   game.Payload
	tries int
}

// task starts a task, or stops it.
func (w *World) task(e *envelope.Envelope) {
	id := answerID{key: e.Key, ref: e.Ref}
	if e.Event == "" {
		delete(w.jobs, id)
		return
	}
	name, topicID, _ := protocol.SplitTopic(e.Topic)
	w.jobs[id] = &job{task: part.TaskOf(w.games[name], topicID, e.Event), arg: e.Payload}
	w.run(id)
}

// run runs the next try of a task and passes the result to the part. A try takes no time on the World's clock, but the pauses between
// tries do.
func (w *World) run(id answerID) {
	j := w.jobs[id]
	if j == nil {
		return
	}
	out, panicked, err := w.try(j.task, j.arg.Clone())
	j.tries++
	code := protocol.CodeOK
	switch pause, again := tasks.Retry(j.task, j.tries); {
	case panicked:
		code, out = protocol.CodeInternal, protocol.AppendFailure(nil, "the task failed", -1)
	case err != nil && again:
		w.after(pause, func() { w.run(id) })
		return
	case err != nil:
		code, out = protocol.CodeInternal, protocol.AppendFailure(nil, err.Error(), -1)
	}
	delete(w.jobs, id)
	w.route(&envelope.Envelope{Kind: envelope.Reply, Key: id.key, Ref: id.ref, Event: string(code), Payload: out})
}

func (w *World) try(t *part.Task, arg game.Payload) (out game.Payload, panicked bool, err error) {
	defer func() {
		if v := recover(); v != nil {
			w.panics++
			w.t.Logf("gametest: a task panicked: %v\n%s", v, debug.Stack())
			panicked = true
		}
	}()
	out, err = t.Run(context.Background(), arg)
	return out, false, err
}
