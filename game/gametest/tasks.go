package gametest

import (
	"context"

	"gamed/game"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/part"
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

	a, mayRetry := tasks.Try(context.Background(), j.task, j.arg.Clone(), func(cause, stack string) {
		w.panics++
		w.tb.Logf("gametest: a task panicked: %s\n%s", cause, stack)
	})
	j.tries++
	if pause, again := tasks.ShouldRetry(j.task, j.tries); mayRetry && again {
		w.after(pause, func() { w.run(id) })
		return
	}

	delete(w.jobs, id)
	w.route(new(envelope.NewReply(id.key, id.ref, a)))
}
