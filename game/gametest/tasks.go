package gametest

import (
	"context"

	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// runningTask is a task that has started, and that its part has not stopped.
type runningTask struct {
	task  *part.Task
	arg   part.Payload
	tries int
}

func (w *World) startTask(m *tasks.Start) {
	id := answerID{key: m.Key, ref: m.Ref}
	name, topicID, _ := protocol.SplitTopic(m.Topic)
	w.runningTasks[id] = &runningTask{task: part.TaskOf(w.games[name], topicID, m.Name), arg: m.Arg}
	w.runTaskAttempt(id)
}

// runTaskAttempt runs the next attempt of a task and passes the result to the part. An attempt takes no time on the World's clock, but the
// backoff between attempts does.
func (w *World) runTaskAttempt(id answerID) {
	running := w.runningTasks[id]
	if running == nil {
		return
	}

	a, err := tasks.Try(context.Background(), running.task, running.arg.Clone(), func(cause, stack string) {
		w.panics++
		w.tb.Logf("gametest: a task panicked: %s\n%s", cause, stack)
	})
	if err != nil {
		w.tb.Logf("gametest: a task failed: %v", err)
	}

	running.tries++
	if pause, hasTriesLeft := tasks.ShouldRetry(running.task, running.tries); err != nil && hasTriesLeft {
		w.scheduleAfter(pause, func() { w.runTaskAttempt(id) })
		return
	}

	delete(w.runningTasks, id)
	w.enqueueForEntity(new(envelope.NewReply(id.key, id.ref, a)))
}
