package cmdkit

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"gamed/internal/admin"
)

func TestAddOperations_DerivesArgumentsAndFlags(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, `"%s %s %s"`, r.Method, r.URL, body)
	}))
	defer node.Close()

	for _, tc := range []struct {
		spec              admin.Spec
		usage, args, want string
	}{
		{spec: *admin.GetRoomState.Spec, usage: "group do TOPIC", args: "a:b --key ann", want: "GET /api/v1/rooms/a:b/state?key=ann "},
		{spec: *admin.LinkGuest.Spec, usage: "group do", args: "--body {}", want: "POST /api/v1/link {}"},
	} {
		var out strings.Builder
		root := NewGroup("gamed", "", NewGroup("group", ""))
		tc.spec.Commands = []string{tc.usage}
		AddOperations(root, &Process{Stdout: &out, Environ: []string{"GAMED_SERVER=" + node.URL}}, []*admin.Spec{&tc.spec})

		root.SetArgs(strings.Fields("group do " + tc.args))
		if err := root.Execute(); err != nil || !strings.Contains(out.String(), tc.want) {
			t.Errorf("%s: output = %q, %v, want %q", tc.args, out.String(), err, tc.want)
		}
	}
}
