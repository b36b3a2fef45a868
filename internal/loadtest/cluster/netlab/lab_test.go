package netlab

import (
	"io"
	"net"
	"os"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestAnswer is not a test. It is the helper process that the function answering starts.
func TestAnswer(t *testing.T) {
	addr := os.Getenv("NETLAB_ANSWER")
	if addr == "" {
		t.Skip("run by the other tests")
	}

	l, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}

	for {
		c, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(c, "hello")
		c.Close()
	}
}

func TestCut_RejectsInvalid(t *testing.T) {
	l := &Lab{addrs: map[string]string{"a": "10.77.0.1", "b": "10.77.0.2"}}
	for _, c := range []Cut{{}, {From: "a", To: "x"}, {From: "a", To: "a"}, {From: "a", To: "b", Kind: "icmp"},
		{From: "a", To: "b", Percent: 101}} {
		if s, err := l.dropRulesScript([]Cut{c}); err == nil {
			t.Errorf("dropRulesScript(%+v) = %s, want an error", c, s)
		}
	}
}
