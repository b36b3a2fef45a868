package listener

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
)

func pushTo(topic string, offset, bytes int) []byte {
	return wire.AppendPush(nil, topic, uint64(offset), "e", wire.AppendStr(nil, strings.Repeat("x", bytes)))
}

// bodies splits what the client has got into frames.
func bodies(b []byte) (all [][]byte) {
	for len(b) > 0 {
		n := 4 + frameLen(b)
		all = append(all, b[4:n])
		b = b[n:]
	}
	return all
}

// A chat sends twice as much as the client reads. Each question must overtake all but one turn of the chat. When the chat's topic queue is
// full, the client must get the last question and GOAWAY just as soon, and the chat's lines up to there without a gap.
func TestFlood_DoesNotDelayOtherTopic(t *testing.T) {
	c, v := stuck(t, 256<<10)
	c.Interleave()
	const perLine = 1000 // bytes that the client reads for each chat line of 2,000 bytes
	asked := map[int]int{}
	for line := 2; !c.isClosing(); line++ {
		if line > 1000 {
			t.Fatal("the connection is still open after 1,000 lines, want a topic queue overflow")
		}
		q := len(asked) + 1
		if c.queuedBytes() > 250<<10 || line%10 == 0 {
			asked[q] = len(v.wrote)
			c.Send(pushTo("show:x", q, 300))
		}
		c.Send(pushTo("chat:x", line, 2000))
		if !c.isClosing() {
			v.room += perLine
			c.flushSendQueue()
		}
	}

	if c.closeInfo.reason != ReasonSlowConsumer || c.closeInfo.retryMS != 0 {
		t.Fatalf("closeInfo = %+v, want ReasonSlowConsumer and retryMS 0", c.closeInfo)
	}

	endedAt := len(v.wrote)
	c.writeFinalFrame(wire.AppendGoaway(nil, c.buildGoaway(*c.closeInfo)))
	v.room = 1 << 30
	c.flushSendQueue()

	for q, at := range asked {
		if late := bytes.Index(v.wrote, pushTo("show:x", q, 300)) - at; late < 0 || late > 2*chunkSize {
			t.Errorf("question %d came after %d bytes, want at most two chunks", q, late)
		}
	}

	all := bodies(v.wrote)
	line := uint64(0)
	if _, isGoaway := wire.ParseGoaway(all[len(all)-1]); !isGoaway || len(v.wrote)-endedAt > 2*chunkSize {
		t.Errorf("last frame is GOAWAY = %v after %d bytes, want true within two chunks", isGoaway, len(v.wrote)-endedAt)
	}

	for _, body := range all {
		if p, _ := wire.ParsePush(body); string(p.Topic) == "chat:x" {
			line++
			if p.Offset != line {
				t.Fatalf("chat offset = %d, want %d", p.Offset, line)
			}
		}
	}
}

// Sends pushes, replies and marked pushes on random topics, also on more topics than there are topic queues. The order within a topic
// is preserved, and no push overtakes a reply without a topic.
func TestTopicQueues_PreserveOrder(t *testing.T) {
	t.Parallel()
	for seed := range tier.Seeds(t, 20, 0) {
		r := rand.New(rand.NewPCG(seed, 4))
		c, v := stuck(t, 1<<22)
		c.Interleave()

		topics := []int{3, 2 * maxTopicQueues}[seed%2]
		topicOf := map[uint64]string{1: "chat:x"}
		for n := uint64(2); n < 1000; n++ {
			topic := "t:" + strconv.Itoa(r.IntN(topics))
			topicOf[n] = topic
			push := pushTo(topic, int(n), r.IntN(3000))
			reply := wire.AppendReply(nil, n, part.EmptyMap)
			switch r.IntN(8) {
			case 0:
				topicOf[n] = ""
				c.Send(reply)
			case 1:
				c.Push(reply, []envelope.Mark{{End: len(reply), Topic: topic}})
			case 2:
				c.Push(push, []envelope.Mark{{End: len(push), Class: part.ClassLatest, Topic: topic, Key: fmt.Sprint(n)}})
			default:
				c.Send(push)
			}

			v.room += r.IntN(1000)
			if !c.flushSendQueue() {
				c.sendQueue.backlog.checkCounters(t)
			}
		}

		v.room = 1 << 30
		c.flushSendQueue()
		all := bodies(v.wrote)
		last := map[string]uint64{}
		highest := uint64(0)
		for _, body := range all {
			n, isReply := wire.Ref(body, wire.KindReply)
			if p, _ := wire.ParsePush(body); !isReply {
				n = p.Offset
			}
			if topic := topicOf[n]; n <= last[topic] || topic == "" && n < highest {
				t.Fatalf("seed %d: frame %d of topic %q arrived out of order", seed, n, topic)
			}
			last[topicOf[n]] = n
			highest = max(highest, n)
		}

		if len(all) != len(topicOf) {
			t.Fatalf("seed %d: received frames = %d, want %d", seed, len(all), len(topicOf))
		}
	}
}

// A client that resumes into many busy rooms may have a send queue's worth of each, but not without a bound.
func TestTopicQueues_ShareLimit(t *testing.T) {
	const bound = 16 << 10
	c, _ := stuck(t, bound)
	c.Interleave()
	for i := range backlogFactor {
		c.Send(slices.Repeat(pushTo("t:"+strconv.Itoa(i), 1, 1000), 15))
	}
	if c.isClosing() {
		t.Fatalf("the connection closed below the total limit: %+v", c.closeInfo)
	}

	c.Send(pushTo("t:more", 1, 4000))
	if !c.isClosing() {
		t.Fatalf("the connection is still open with %d bytes queued, want it closed", c.queuedBytes())
	}
}
