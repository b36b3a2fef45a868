package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
)

// holdVariable has the address at which gamed init reports its health while it keeps running.
const holdVariable = "GAMED_INIT_HOLD"

const holdCheckInterval = 2 * time.Second

// isDetached reports whether standard input is the null device, as in a service. With "docker compose run" it is a pipe or a terminal.
func isDetached(stdin io.Reader) bool {
	file, isFile := stdin.(*os.File)
	if !isFile {
		return false
	}

	info, err := file.Stat()
	null, nullErr := os.Stat(os.DevNull)
	return err == nil && nullErr == nil && os.SameFile(info, null)
}

// hold blocks until ctx is done, because Docker prunes a volume that no running container uses. Compose does not run a service again that
// is running, so hold calls repair when a file disappears. Otherwise it calls renew.
func (d secretsDir) hold(ctx context.Context, addr string, repair, renew func() error) error {
	stop, err := serveReadiness(addr, func() []string { return nil })
	if err != nil {
		return fmt.Errorf("%s: %w", holdVariable, err)
	}
	defer stop()

	files := []string{"ca.key", "node/gamed.yaml", "monitoring/viewer.token", alertmanagerFile}
	for name := range maps.Values(nodeSecrets) {
		files = append(files, name, "node/"+name)
	}
	for _, role := range initRoles {
		files = append(files, role+".token")
	}

	fmt.Fprintln(d.out, "init keeps running, so that Docker does not prune", d.path)
	for range wait.Ticks(ctx, holdCheckInterval) {
		maintain := renew
		if slices.ContainsFunc(files, func(name string) bool { return !d.has(name) }) {
			maintain = repair
		}
		if err := maintain(); err != nil {
			return err
		}
	}
	return nil
}

// serveReadiness responds to gamed node health for a command that is not a node. It is ready while findTrouble returns no reason.
func serveReadiness(addr string, findTrouble func() []string) (stop func(), _ error) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		reasons := findTrouble()
		if len(reasons) > 0 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(admin.Readiness{Ready: len(reasons) == 0, Reasons: reasons}) // an error means that the client has gone
	})

	_, stop, err := serveInBackground(addr, mux)
	return stop, err
}

// serveInBackground serves the health checks or metrics of a command that is not a node.
func serveInBackground(addr string, handler http.Handler) (bound net.Addr, stop func(), _ error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, nil, err
	}

	server := &http.Server{Handler: handler, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}
	go func() { _ = server.Serve(l) }() // it ends with Close
	return l.Addr(), func() { _ = server.Close() }, nil
}
