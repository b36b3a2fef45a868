package cli

import (
	"sync/atomic"
	"syscall"
	"testing"

	"gamed/internal/testkit"
)

// The service acme faces the internet. Whatever it puts into its volume, init must finish, because the nodes wait for it.
func TestInit_IgnoresPipeOfDomain(t *testing.T) {
	dir, file := t.TempDir(), t.TempDir()+"/"+acmeFile
	testkit.Must(t, syscall.Mkfifo(file, 0o600))

	var hasEnded atomic.Bool
	tm := newTerminal("GAMED_DOMAIN=play.example.com", "GAMED_INIT_ACME_FILE="+file)
	go func() {
		tm.run("init", dir)
		hasEnded.Store(true)
	}()

	testkit.Await(t, "init to end", hasEnded.Load)
	testkit.Must(t, checkKeyPair(dir+"/node/players.pem", dir+"/node/players.key"))
}
