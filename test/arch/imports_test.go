package arch

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// families gives every package its level; imports go to lower levels only. The longest prefix counts, and packages of one
// family (cluster, cluster/mesh) may import each other, as far as Go allows.
var families = map[string]int{
	"internal/config/textfile":    -1,
	"internal/testkit/port":       -1,
	"internal/testkit/simnet":     -1,
	"internal/testkit/tier":       -1,
	"internal/base/sched":         -9,
	"internal/base/knob":          -9,
	"internal/base/timing":        -9,
	"internal/base/localhealth":   -1,
	"internal/base/retry":         -3,
	"internal/base/wait":          -2,
	"internal/base/logging":       -1,
	"protocol":                    -1,
	"protocol/payload":            1,
	"internal/config":             0,
	"internal/base/blackhole":     0,
	"internal/base/limit":         0,
	"internal/base/budget":        1,
	"internal/base/wsclient":      1,
	"internal/part/codec":         0,
	"internal/part":               2,
	"internal/part/branch":        3,
	"game":                        4,
	"game/gametest":               12,
	"games":                       5,
	"internal/cli/catalog":        5,
	"client":                      5,
	"internal/auth":               6,
	"internal/cluster/clock":      6,
	"internal/envelope":           6,
	"internal/shard/poison":       6,
	"internal/entity/handlers":    7,
	"internal/store/state":        6,
	"internal/entity/stream":      7,
	"internal/entity/membership":  7,
	"internal/entity/tally":       9,
	"internal/entity/stoppage":    9,
	"internal/shard/actor":        7,
	"internal/room/keyed":         7,
	"internal/room/smallmap":      6,
	"internal/store":              7,
	"internal/shard":              8,
	"internal/entity/tasks":       9,
	"internal/shard/resend":       9,
	"internal/replica":            9,
	"internal/entity":             10,
	"internal/testkit/entitytest": 11,
	"internal/listener":           11,
	"internal/player":             11,
	"internal/room":               11,
	"internal/cluster":            11,
	"internal/admin":              11,
	"internal/gateway":            11,
	"internal/store/storetest":    9,
	"internal/store/archive":      9,
	"internal/store/files":        9,
	"internal/core":               12,
	"internal/node/secrets":       12,
	"internal/node/memlimit":      12,
	"internal/admin/ops":          13,
	"internal/node":               14,
	"internal/cli":                15,
	".":                           19,
	"test":                        21,
	"internal/testkit":            20,
	"test/reference":              22,
	"cmd":                         20,
	"internal/show/demo":          19,
	"internal/loadtest":           15,
	"show":                        17,
	"internal/show":               16,
	"loadtest":                    16,
	"internal/loadtest/command":   17,
	"internal/loadtest/scenario":  18,
	"loadtest/cmd":                20,
	"test/bench":                  20,
	"examples":                    20,
	"sdk/js":                      0,
	"deploy":                      15,
	"internal/cli/subprocess":     13,
}

// only restricts which of this module's packages a family may import, in addition to its level.
var only = map[string]struct {
	allowed []string
	why     string
}{
	"protocol":        {nil, "clients of other programs vendor it alone"},
	"internal/config": {[]string{"internal/config/textfile"}, "it is a leaf, so that every command and test can have it"},
	"game": {[]string{"protocol", "protocol/payload", "internal/part/codec", "internal/part", "internal/part/branch"},
		"the API for game authors must not expose the server"},
	"games": {[]string{"game", "protocol", "protocol/payload"},
		"the built-in games are examples and must use nothing that an author does not have"},
	"client": {[]string{"protocol", "protocol/payload", "internal/base/limit", "internal/base/retry", "internal/base/sched",
		"internal/base/wsclient", "internal/base/wait"},
		"a player's program must not link the server"},
	"examples": {[]string{"game", "protocol", "game/gametest", "games", "client", "loadtest", "show", "."},
		"they show what a module of its own can do, which cannot import internal packages"},
	"internal/auth": {[]string{"protocol", "internal/config/textfile", "internal/base/wait"},
		"authentication depends only on keys and tokens"},
	"internal/shard/actor": {[]string{"internal/cluster/clock", "internal/envelope", "internal/base/knob", "internal/base/retry",
		"internal/base/sched", "protocol"},
		"it knows no games and no network"},
	"internal/admin": {[]string{"internal/config", "internal/base/limit", "internal/base/logging", "internal/base/wait", "protocol"},
		"it is HTTP only and declares the interface it needs"},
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
		"loadtest/cmd", "test/reference"},
		"packages are used by tests and other programs, which have no command line"},
	"golang.org/x/time":           {nil, "the rate limiter is internal/base/limit"},
	"github.com/cenkalti/backoff": {nil, "the backoff is internal/base/retry"},
	"gopkg.in/yaml.v3":            {nil, "the YAML library is goccy/go-yaml"},
	"encoding/gob":                {nil, "the wire format is msgpack with a hand-written codec"},
	"github.com/prometheus/client_golang/prometheus/promauto": {nil, "it registers globally; several nodes share a test process"},
}

// familyOf returns the longest prefix of path that is in keys.
func familyOf[V any](keys map[string]V, path string) (string, bool) {
	for p := path; ; {
		if _, ok := keys[p]; ok {
			return p, true
		}
		i := strings.LastIndexByte(p, '/')
		if i < 0 {
			return "", false
		}
		p = p[:i]
	}
}

// judgeImports checks the import rules. Each finding names the violation and the reason for the rule.
func judgeImports(pkgs map[string]*pkg) (findings []string) {
	for _, p := range pkgs {
		family, known := familyOf(families, p.path)
		if !known {
			findings = append(findings, fmt.Sprintf("%s has no level: give it one in test/arch, so that it is decided who may import it", p.path))
			continue
		}

		for to, files := range p.imports {
			at := files[0]
			if home, ok := familyOf(homes, to); ok && !slices.Contains(homes[home].allowed, family) {
				findings = append(findings,
					fmt.Sprintf("%s imports %s: it belongs to %v only, because %s", at, to, homes[home].allowed, homes[home].why))
			}

			target, ours := strings.CutPrefix(to, module+"/")
			if !ours {
				continue
			}

			other, ok := familyOf(families, target)
			switch {
			case !ok || other == family:
			case families[other] >= families[family]:
				findings = append(findings, fmt.Sprintf("%s imports %s: imports point down (level %d to %d). "+
					"Declare a 1-4 method interface where it is needed and let internal/node join the two",
					at, to, families[family], families[other]))
			default:
				if rule, narrow := only[family]; narrow && !slices.Contains(rule.allowed, other) {
					findings = append(findings,
						fmt.Sprintf("%s imports %s: %s may import %v of ours only, because %s", at, to, family, rule.allowed, rule.why))
				}
			}
		}
	}
	return findings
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
		"attic has no level",
		"client/a.go imports gamed/internal/config: client may import",
		"games/chat/a.go imports gamed/client: imports point down",
		"internal/node/a.go imports github.com/hashicorp/memberlist: it belongs to",
		"internal/player/a.go imports gamed/internal/room: imports point down",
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
