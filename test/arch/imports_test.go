package arch

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// layers lists the directories from the bottom up. A package may import its own layer and those below. The longest prefix of its path
// decides where it belongs.
var layers = []struct {
	name string
	dirs []string
}{
	{"leaves", []string{"internal/base", "internal/config", "internal/cluster/clock", "internal/part/codec", "protocol", "sdk",
		"internal/wire", "internal/testkit/port"}},
	{"contracts", []string{"internal/part", "internal/envelope", "internal/auth", "internal/store/state", "game", "games", "client"}},
	{"runtime", []string{"internal/shard", "internal/store", "internal/replica", "internal/entity"}},
	{services, []string{"internal/listener", "internal/gateway", "internal/player", "internal/room", "internal/cluster", "internal/admin"}},
	{"node", []string{"internal/core", "internal/node", "internal/admin/ops"}},
	{"programs", []string{".", "cmd", "examples", "show", "loadtest", "game/gametest", "internal/cli", "internal/show", "internal/loadtest"}},
	{"tests", []string{"test", "deploy", "internal/testkit"}},
}

// services is the layer whose directories do not import each other either. They exchange messages, or the node connects them.
const services = "services"

// only restricts which of this module's directories a directory may import, in addition to its layer.
var only = map[string]struct {
	allowed []string
	why     string
}{
	"protocol":         {nil, "it is only the vocabulary of games and clients"},
	"internal/wire":    {[]string{"protocol", "internal/wire", "internal/base/knob"}, "clients link it"},
	"protocol/payload": {[]string{"protocol", "internal/wire", "internal/part/codec"}, "clients link it"},
	"internal/config":  {[]string{"internal/config", "internal/base/address"}, "it is a leaf, so that every command and test can have it"},
	"game":             {[]string{"protocol", "internal/wire", "internal/part"}, "the API for game authors must not expose the server"},
	"game/crowd":       {[]string{"game", "protocol", "internal/part"}, "the API for game authors must not expose the server"},
	"game/monitor":     {[]string{"game", "internal/part", "internal/base/sched"}, "the API for game authors must not expose the server"},
	"game/gametest":    {[]string{"game", "protocol", "internal"}, "it runs the real runtime, and knows no particular game"},
	"games": {[]string{"game", "games", "protocol"},
		"the built-in games are examples and must use nothing that an author does not have"},
	"client": {[]string{"protocol", "internal/wire", "internal/base"}, "a player's program must not link the server"},
	"examples": {[]string{"game", "protocol", "games", "client", "loadtest", "show", "."},
		"they show what a module of its own can do, which cannot import internal packages"},
	"internal/auth": {[]string{"protocol", "internal/config/textfile", "internal/base"}, "authentication depends only on keys and tokens"},
	"internal/shard/actor": {[]string{"internal/cluster/clock", "internal/envelope", "internal/base", "internal/wire", "protocol"},
		"it knows no games and no network"},
	"internal/admin":     {[]string{"internal/config", "internal/base", "protocol"}, "it is HTTP only and declares the interface it needs"},
	"internal/admin/ops": {[]string{"internal", "protocol"}, "it knows no particular game"},
}

// homes lists the only packages that may import each library.
var homes = map[string]struct {
	allowed []string
	why     string
}{
	"github.com/hashicorp/memberlist": {[]string{"internal/cluster"},
		"membership may be replaced without touching anything else"},
	"github.com/buraksezer/consistent":  {[]string{"internal/cluster"}, "others see the table, not how it was computed"},
	"github.com/anishathalye/porcupine": {[]string{"internal/loadtest"}, "it checks histories, and the server does not need it"},
	"github.com/golang-jwt/jwt":         {[]string{"internal/auth"}, "one place decides which tokens are valid"},
	"github.com/go-jose/go-jose":        {[]string{"internal/auth"}, "one place decides which keys are valid"},
	"github.com/jackc/pgx":              {[]string{"internal/store"}, "the store is an interface"},
	"go.etcd.io/raft":                   {[]string{"internal/cluster"}, "others see the table, not how it was agreed"},
	"github.com/cockroachdb/pebble":     {[]string{"internal/store/files"}, "the store is an interface"},
	"go.etcd.io/bbolt":                  {[]string{"internal/store/files"}, "the store is an interface"},
	"github.com/vmihailenco/msgpack": {[]string{"protocol/payload", "internal/envelope", "games"},
		"malicious input can crash it, so input is validated first"},
	"github.com/spf13/cobra": {[]string{"internal/cli", "internal/show/demo", "show", ".", "internal/loadtest/command",
		"loadtest/cmd", "loadtest/loadcmd", "test/reference"},
		"packages are used by tests and other programs, which have no command line"},
	"golang.org/x/time":           {nil, "the rate limiter is internal/base/limit"},
	"github.com/cenkalti/backoff": {nil, "the backoff is internal/base/retry"},
	"gopkg.in/yaml.v3":            {nil, "the YAML library is goccy/go-yaml"},
	"encoding/gob":                {nil, "the wire format is msgpack with a hand-written codec"},
	"github.com/prometheus/client_golang/prometheus/promauto": {nil, "it registers globally; several nodes share a test process"},
}

// closest returns the longest prefix of path that is in keys.
func closest[V any](keys map[string]V, path string) (string, bool) {
	for p := path; ; {
		if _, ok := keys[p]; ok {
			return p, true
		}
		parent, _, ok := strings.CutLast(p, "/")
		if !ok {
			return "", false
		}
		p = parent
	}
}

func isInAny(dirs []string, path string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") })
}

// judgeImports checks the import rules. Each finding names the violation and the reason for the rule.
func judgeImports(pkgs map[string]*pkg) (findings []string) {
	layerOf := map[string]int{}
	for i, layer := range layers {
		for _, dir := range layer.dirs {
			layerOf[dir] = i
		}
	}

	for _, p := range pkgs {
		if _, ok := closest(layerOf, p.path); !ok {
			findings = append(findings, p.path+" has no layer: move it below its owner, or give it a layer in test/arch")
			continue
		}

		for to, files := range p.imports {
			if rule := brokenImportRule(layerOf, p.path, to); rule != "" {
				findings = append(findings, fmt.Sprintf("%s imports %s: %s", files[0], to, rule))
			}
		}
	}
	return findings
}

// brokenImportRule returns why the package from must not import to, or "".
func brokenImportRule(layerOf map[string]int, from, to string) string {
	if library, ok := closest(homes, to); ok && !isInAny(homes[library].allowed, from) {
		return fmt.Sprintf("it belongs to %v only, because %s", homes[library].allowed, homes[library].why)
	}

	target, isOurs := strings.CutPrefix(to, module+"/")
	if !isOurs {
		return ""
	}

	const advice = "Declare a small interface where it is needed, and let internal/node connect the two"
	fromDir, _ := closest(layerOf, from)
	toDir, _ := closest(layerOf, target)
	own, other := layerOf[fromDir], layerOf[toDir]
	restricted, isRestricted := closest(only, from)
	switch rule := only[restricted]; {
	case other > own:
		return fmt.Sprintf("imports point down, not from %s to %s. %s", layers[own].name, layers[other].name, advice)
	case other == own && layers[own].name == services && fromDir != toDir:
		return "services do not import each other. " + advice
	case isRestricted && !isInAny(rule.allowed, target):
		return fmt.Sprintf("%s may import %v of ours only, because %s", restricted, rule.allowed, rule.why)
	}
	return ""
}

func TestImports_FollowLayers(t *testing.T) {
	pkgs := parse(t, root)
	if len(pkgs) < 10 {
		t.Fatalf("packages found = %d, want at least 10", len(pkgs))
	}
	report(t, judgeImports(pkgs))
}

func TestImports_RulesFindViolations(t *testing.T) {
	dir := write(t, map[string]string{
		"internal/shard/a.go":        "package shard\nimport _ \"gamed/internal/node\"\n",
		"internal/player/a.go":       "package player\nimport _ \"gamed/internal/room\"\nimport _ \"gamed/internal/shard\"\n",
		"internal/player/a_test.go":  "package player\nimport _ \"gamed/internal/node\"\n",
		"internal/cluster/a.go":      "package cluster\nimport _ \"gamed/internal/cluster/mesh\"\nimport _ \"github.com/hashicorp/memberlist\"\n",
		"internal/cluster/mesh/a.go": "package mesh\nimport _ \"gamed/internal/shard\"\n",
		"internal/node/a.go":         "package node\nimport _ \"github.com/hashicorp/memberlist\"\n",
		"games/chat/a.go":            "package chat\nimport _ \"gamed/client\"\n",
		"client/a.go":                "package client\nimport _ \"gamed/internal/config\"\n",
		"attic/a.go":                 "package attic\n",
	})

	want(t, judgeImports(parse(t, dir)),
		"attic has no layer",
		"client/a.go imports gamed/internal/config: client may import",
		"games/chat/a.go imports gamed/client: games may import",
		"internal/node/a.go imports github.com/hashicorp/memberlist: it belongs to",
		"internal/player/a.go imports gamed/internal/room: services do not import each other",
		"internal/shard/a.go imports gamed/internal/node: imports point down",
	)
}

// judgeComments checks that each package has exactly one package comment.
func judgeComments(pkgs map[string]*pkg) (findings []string) {
	for _, p := range pkgs {
		switch {
		case p.name == "": // tests only
		case len(p.doc) == 0:
			findings = append(findings, p.path+" has no package comment: say what it is, its promises, what blocks")
		case len(p.doc) > 1:
			slices.Sort(p.doc)
			findings = append(findings, fmt.Sprintf("%s has %d package comments (%s): godoc concatenates them, so keep only one", p.path,
				len(p.doc), strings.Join(p.doc, ", ")))
		}
	}
	return findings
}

func TestPackageComments(t *testing.T) { report(t, judgeComments(parse(t, root))) }

func TestPackageComments_RuleFindsViolations(t *testing.T) {
	dir := write(t, map[string]string{
		"none/a.go": "package none\n",
		"two/a.go":  "// Package two is.\npackage two\n", "two/b.go": "// Package two is more.\npackage two\n",
		"one/a.go": "// Package one is.\npackage one\n", "one/b.go": "package one\n",
		"tests/a_test.go": "package tests\n",
	})
	want(t, judgeComments(parse(t, dir)), "none has no package comment", "two has 2 package comments (two/a.go, two/b.go)")
}
