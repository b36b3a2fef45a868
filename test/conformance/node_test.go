package conformance

import (
	"fmt"
	"os/exec"
	"sync"
	"testing"
	"time"

	"gamed/test/testkit"
)

// TestBurstOnARealNode: in every library and dialect a guest makes more calls at once than the rate allows. All are executed in order. A
// value that the server does not take fails only its own call.
func TestBurstOnARealNode(t *testing.T) {
	t.Parallel()
	const burst = 150
	node := testkit.Serve(t, exec.Command(testkit.Gamed(t)), "--guests")
	var all sync.WaitGroup
	defer all.Wait()
	for _, lib := range libraries() {
		driver := lib.start(t)
		for name, dialect := range lib.dialectsFor("guest") {
			together(t, &all, lib.name+"-"+name, func(t *testing.T) {
				app, room := driver.Client(name), "chat:"+lib.name+"-"+name
				options := map[string]any{"addresses": []any{dialect.Prefix + node.Players}, "guest": true, "msgpack": dialect.Msgpack}
				testkit.Must(t, app.Do([]any{"connect", options}))
				testkit.Must(t, app.Do([]any{"join", 0, room}))
				testkit.Must(t, app.Do([]any{"call", 1, "echo:", "large", map[string]any{"gold": 2.5e19}}))
				for i := range burst {
					testkit.Must(t, app.Do([]any{"call", 2 + i, room, "say", map[string]any{"text": fmt.Sprint(i)}}))
				}
				for heard, deadline := 0, time.After(time.Minute); heard < burst; {
					select {
					case r := <-app.Reports():
						switch {
						case len(r) == 0 || r[0] == "lost" || r[0] == "reconnecting":
							t.Fatalf("the connection ended: %v", r)
						case r[0] != "push":
						case r[3].(map[string]any)["text"] != fmt.Sprint(heard):
							t.Fatalf("word %d is %v", heard, r[3])
						default:
							heard++
						}
					case <-deadline:
						t.Fatalf("%d of %d words were said", heard, burst)
					}
				}
			})
		}
	}
}
