//go:build integration

package conformance

import (
	"path/filepath"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/testkit/tier"
)

func TestCSharp_OwnTransportNeedsNoThreads(t *testing.T) {
	t.Parallel()
	mcs := tier.RequireProgram(t, "mcs", "mono-mcs")
	mono := tier.RequireProgram(t, "mono", "mono-runtime")
	dir := t.TempDir()
	library := filepath.Join(dir, "Gamed.dll") // a separate assembly, so that the program can use only the public API
	runIn(t, ".", mcs, "-target:library", "-out:"+library, "../../sdk/csharp/Gamed.cs")
	runIn(t, ".", mcs, "-reference:"+library, "-out:"+filepath.Join(dir, "app.exe"), "testdata/OwnTransport.cs")

	addr, mint := startSecureNode(t)
	got := runIn(t, dir, mono, "app.exe", addr, mint(auth.Claims{Player: "guest-old", Role: "guest"}, time.Hour))
	if want := "login\nresume\nerase\nerror token\nrenewal timeout\n2 exceptions\n"; got != want {
		t.Errorf("the program printed %q, want %q", got, want)
	}
}
