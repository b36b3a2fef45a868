//go:build integration

package conformance

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// startSecureNode starts a node with guests and self-erasure. mint returns a token that expires after ttl.
func startSecureNode(t *testing.T) (addr string, mint func(c auth.Claims, ttl time.Duration) string) {
	key, _ := auth.NewKey(auth.EdDSA, "")
	file := filepath.Join(t.TempDir(), "keys.json")
	testkit.Must(t, auth.WriteKeys(file, []*auth.Key{key}))
	node := testkit.Serve(t, exec.Command(testkit.Gamed(t)), "--cluster=accounts", "--auth=jwt", "--auth-key-file="+file, "--guests",
		"--self-erase")
	return node.Players, func(c auth.Claims, ttl time.Duration) string {
		token, err := auth.Mint(key, "accounts", c, time.Now().Add(-2*time.Hour), time.Now().Add(ttl))
		testkit.Must(t, err)
		return token
	}
}

// doAndAwait runs a command and waits for the next report of the given kind. Its code must be want, unless want is empty.
func doAndAwait(t *testing.T, app *Client, kind, want string, command ...any) {
	t.Helper()
	testkit.Must(t, app.Do(command))
	for deadline := time.After(testkit.Timeout); ; {
		select {
		case r := <-app.Reports():
			if len(r) == 0 {
				t.Fatal("the driver exited unexpectedly")
			}
			if r[0] != kind {
				continue
			}
			if want != "" && fmt.Sprint(r[min(2, len(r)-1)]) != want {
				t.Fatalf("%s: report = %v, want code %s", command[0], r, want)
			}
			return
		case <-deadline:
			t.Fatalf("%s: timed out waiting for a %s report", command[0], kind)
		}
	}
}

func TestAccount_LinkAndEraseInEachLibrary(t *testing.T) {
	t.Parallel()
	addr, mint := startSecureNode(t)
	open := testkit.Serve(t, exec.Command(testkit.Gamed(t))).Players
	for _, lib := range libraries() {
		t.Run(lib.name, func(t *testing.T) {
			driver := lib.start(t)
			account := mint(auth.Claims{Player: lib.name, Role: "banker"}, time.Hour)
			connect := func(name, addr, key string, value any, kind, want string) *Client {
				doAndAwait(t, driver.Client(name), kind, want, "connect", map[string]any{"addresses": []any{lib.prefix + addr}, key: value})
				return driver.Client(name)
			}
			deposit := []any{"call", 1, "bank:", "deposit", map[string]any{"amount": 1}}

			ann := connect("ann", addr, "guest", true, "connected", "")
			doAndAwait(t, ann, "reply", "forbidden", deposit...)
			doAndAwait(t, ann, "reply", "ok", "link", 2, account)
			doAndAwait(t, ann, "reply", "ok", deposit...)
			doAndAwait(t, connect("bob", addr, "guest", true, "connected", ""), "reply", "conflict", "link", 1, account)
			doAndAwait(t, ann, "reply", "ok", "erase", 3)
			connect("ann-again", addr, "tokens", []any{account}, "lost", "bad_token")

			named := connect("named", open, "name", "guest-"+lib.name, "connected", "")
			doAndAwait(t, named, "reply", "ok", "link", 2, lib.name)
			doAndAwait(t, named, "reply", "forbidden", "erase", 3)
			doAndAwait(t, named, "reply", "ok", deposit...)
		})
	}
}

func TestGuest_StoredTokenInEachLibrary(t *testing.T) {
	t.Parallel()
	addr, mint := startSecureNode(t)
	for _, lib := range libraries() {
		t.Run(lib.name, func(t *testing.T) {
			driver := lib.start(t)
			start := func(name, token, kind, want string) *Client {
				options := map[string]any{"addresses": []any{lib.prefix + addr}, "guest": true, "tokens": []any{token}}
				doAndAwait(t, driver.Client(name), kind, want, "connect", options)
				return driver.Client(name)
			}
			guest := auth.Claims{Player: "guest-" + lib.name, Role: "guest"}

			start("none", "", "connected", "")
			start("expired", mint(guest, -time.Hour), "connected", "")
			start("expired-account", mint(auth.Claims{Player: "ann"}, -time.Hour), "lost", "expired_token")
			first := start("valid", mint(guest, 100*time.Hour), "connected", "")
			start("same-guest", mint(guest, 100*time.Hour), "connected", "")
			doAndAwait(t, first, "lost", "replaced", "clock")
		})
	}
}

func TestJavaScript_GuestSurvivesReload(t *testing.T) {
	t.Parallel()
	const script = `
		import assert from "node:assert";
		import { connect } from "../../sdk/js/gamed-node.js";
		const [address, expiredGuest, expiredAccount, account] = process.argv.slice(1);
		async function load(token) {
			const game = connect(address, { guest: true, token });
			await game.call("bank:", "balance");
			game.close();
			return game;
		}
		const first = await load(null);
		assert.equal((await load(first.token)).player, first.player);
		assert.notEqual((await load(expiredGuest)).player, "guest-old");
		const tokens = [expiredAccount, account];
		assert.equal((await load(() => tokens.shift())).player, "ann");
		await assert.rejects(load(() => expiredAccount), { code: "expired_token" });
		await assert.rejects(load(expiredAccount), { code: "expired_token" });`
	addr, mint := startSecureNode(t)
	out, err := exec.CommandContext(t.Context(), tier.RequireProgram(t, "node", "nodejs"), "--input-type=module", "-e", script, addr,
		mint(auth.Claims{Player: "guest-old", Role: "guest"}, -time.Hour), mint(auth.Claims{Player: "ann"}, -time.Hour),
		mint(auth.Claims{Player: "ann"}, time.Hour)).CombinedOutput()
	if err != nil {
		t.Errorf("script failed: %v\n%s", err, out)
	}
}

func TestJavaScript_SignInFlowOfGuide(t *testing.T) {
	t.Parallel()
	const script = `
		import assert from "node:assert";
		import { connect } from "../../sdk/js/gamed.js";
		const [address, today, tomorrow, bob] = process.argv.slice(1);
		async function nameOf(game) {
			await game.call("bank:", "balance");
			return game.player;
		}
		async function install(token) {
			const saved = {};
			const first = start(address, saved, () => token);
			const guest = await nameOf(first);
			const interrupted = { ...saved, phase: "linking" };
			const game = await signIn(first, address, saved, () => token);
			return { saved, guest, interrupted, player: await nameOf(game) };
		}

		const phone = await install(today);
		assert.equal(phone.player, phone.guest);
		assert.equal(await nameOf(start(address, phone.saved, () => tomorrow)), phone.guest);
		const reopened = start(address, phone.interrupted, () => tomorrow);
		assert.equal(await nameOf(await signIn(reopened, address, phone.interrupted, () => tomorrow)), phone.guest);

		const tablet = await install(tomorrow);
		assert.equal(tablet.player, phone.guest);
		assert.equal(await nameOf(connect(address, { token: tablet.saved.unlinkedGuestToken })), tablet.guest);

		await nameOf(connect(address, { token: bob }));
		assert.equal((await install(bob)).player, "bob");
		process.exit(0);`
	page, err := os.ReadFile("../../docs/guides/player-data.md")
	testkit.Must(t, err)
	example := regexp.MustCompile("(?s)```js\n(.*?)```").FindStringSubmatch(string(page))[1]

	addr, mint := startSecureNode(t)
	out, err := exec.CommandContext(t.Context(), tier.RequireProgram(t, "node", "nodejs"), "--experimental-websocket", "--input-type=module",
		"-e", example+script, "ws://"+addr, mint(auth.Claims{Player: "ann"}, time.Hour), mint(auth.Claims{Player: "ann"}, 25*time.Hour),
		mint(auth.Claims{Player: "bob"}, time.Hour)).CombinedOutput()
	if err != nil {
		t.Errorf("script failed: %v\n%s", err, out)
	}
}
