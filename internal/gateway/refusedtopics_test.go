package gateway

import (
	"fmt"
	"testing"
	"time"
)

func TestRefusalsOfOtherTopicsDoNotCountForAShow(t *testing.T) {
	var refused refusedTopics
	now := time.Now()
	refused.addTopic("trivia:early", now)
	for i := range 10_000 {
		refused.addTopic(fmt.Sprint("chat:", i), now)
	}
	if refused.hasRecentTopic("trivia:friday", now) || !refused.hasRecentTopic("trivia:early", now) {
		t.Error("the topics are not told apart")
	}
	if refused.hasRecentTopic("trivia:early", now.Add(retryWindow)) {
		t.Error("an old refusal counts")
	}
}
