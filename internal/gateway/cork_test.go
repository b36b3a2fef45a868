package gateway

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/protocol"
)

type writeLog struct {
	Conn
	writes []string
}

func (l *writeLog) Send(b []byte) { l.writes = append(l.writes, string(b)) }
func (l *writeLog) Push(b []byte, marks []envelope.Mark) {
	l.Send(fmt.Appendf(nil, "marked %s", b[marks[0].Start:marks[0].End]))
}
func (l *writeLog) Goaway(protocol.Code, string, int64) { l.Send([]byte("goaway")) }
func (l *writeLog) Close()                              { l.Send([]byte("close")) }

func TestCork_EndsWithNextWrite(t *testing.T) {
	long := strings.Repeat("b", maxJoinedBytes)
	for name, tt := range map[string]struct {
		next func(c *CorkedConn)
		want []string
	}{
		"send":   {next: func(c *CorkedConn) { c.Send([]byte("b")) }, want: []string{"ab"}},
		"long":   {next: func(c *CorkedConn) { c.Send([]byte(long)) }, want: []string{"a", long}},
		"push":   {next: func(c *CorkedConn) { c.Push([]byte("b"), nil) }, want: []string{"ab"}},
		"marks":  {next: func(c *CorkedConn) { c.Push([]byte("b"), []envelope.Mark{{End: 1}}) }, want: []string{"a", "marked b"}},
		"goaway": {next: func(c *CorkedConn) { c.Goaway(protocol.CodeMoved, "", 0) }, want: []string{"a", "goaway"}},
		"close":  {next: (*CorkedConn).Close, want: []string{"a", "close"}},
		"uncork": {next: (*CorkedConn).Uncork, want: []string{"a"}},
	} {
		log := &writeLog{}
		c := &CorkedConn{Conn: log}
		if first, second := c.Cork(time.Now(), new([]byte("a"))), c.Cork(time.Now(), new([]byte("x"))); !first || second {
			t.Fatalf("Cork = %v and then %v, want true and false", first, second)
		}
		tt.next(c)
		c.Uncork()
		if !slices.Equal(log.writes, tt.want) {
			t.Errorf("%s: writes = %.20q, want %.20q", name, log.writes, tt.want)
		}
	}
}

func TestCork_RejectedAfterOwnPush(t *testing.T) {
	var c CorkedConn
	now := time.Now()
	c.expectOwnPush(now)
	if soon, later := c.Cork(now, new([]byte)), c.Cork(now.Add(2*overtakeWindow), new([]byte)); soon || !later {
		t.Errorf("Cork = %v right after a push of the player and %v later, want false and true", soon, later)
	}
}
