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

func (w *World) startTask(m *tasks.Start) {
	id := answerID{key: m.Key, ref: m.Ref}
	name, topicID, _ := protocol.SplitTopic(m.Topic)
	w.jobs[id] = &job{task: part.TaskOf(w.games[name], topicID, m.Name), arg: m.Arg}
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
	a := part.Answer{Set: true, Code: protocol.CodeOK, Payload: out}
	switch pause, again := tasks.Retry(j.task, j.tries); {
	case panicked:
		a = part.Failed(protocol.CodeInternal, -1, "the task failed")
	case err != nil && again:
		w.after(pause, func() { w.run(id) })
		return
	case err != nil:
		a = part.Failed(protocol.CodeInternal, -1, err.Error())
	}
	delete(w.jobs, id)
	w.route(new(envelope.NewReply(id.key, id.ref, a)))
}

func (w *World) try(t *part.Task, arg game.Payload) (out game.Payload, panicked bool, err error) {
	defer func() {
		if v := recover(); v != nil {
			w.panics++
			w.tb.Logf("gametest: a task panicked: %v\n%s", v, debug.Stack())
			panicked = true
		}
	}()
	out, err = t.Run(context.Background(), arg)
	return out, false, err
}
