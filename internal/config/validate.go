package config

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Error says which setting cannot be used, why, and what to do, in one line.
type Error struct {
	Key    string // "" if the error is not about a single setting
	Origin string // where the value came from, see Loaded.Origin; "": it is the default, or not known
	Reason string
}

// Error returns the message. Credentials in the values that Reason quotes are redacted.
func (e *Error) Error() string {
	text := quotedValue.ReplaceAllStringFunc(e.Reason, func(quoted string) string { return hideCredentials(quoted, quoted[1:len(quoted)-1]) })
	switch {
	case e.Origin != "" && !strings.HasPrefix(e.Origin, "flag --"):
		text = fmt.Sprintf("--%s (%s): %s", e.Key, e.Origin, text)
	case e.Key != "":
		text = fmt.Sprintf("--%s: %s", e.Key, text)
	}
	// one line, whatever a configuration file contains
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r < ' ' || r == 0x7f }), " ")
}

func settingErrorf(key, format string, args ...any) error {
	return &Error{Key: key, Reason: fmt.Sprintf(format, args...)}
}

// Validate returns what is wrong with the configuration, or nil if a node can start with it. It uses neither network nor disk.
func (c *Config) Validate() error {
	for _, check := range []func(*Config) error{checkNames, checkAddresses, checkRanges, checkEnums, checkStore, checkSecurity} {
		if err := check(c); err != nil {
			return err
		}
	}
	return nil
}

func checkNames(c *Config) error {
	for _, n := range []struct{ key, name string }{{"node", c.Node}, {"cluster", c.Cluster}} {
		if n.name == "" && n.key == "node" {
			continue
		}
		isBadFileName := n.name == "" || n.name == "." || n.name == ".."
		if isBadFileName || len(n.name) > maxName || invalidNameChar.MatchString(n.name) {
			return settingErrorf(n.key, "%q: want 1 to 64 of A-Z a-z 0-9 _ . -, but not . or ..", n.name)
		}
	}
	return nil
}

func checkAddresses(c *Config) error {
	for _, a := range []struct{ key, addr string }{{"listen", c.Listen}, {"mesh", c.Mesh}, {"gossip", c.Gossip}, {"admin", c.Admin}} {
		if err := checkAddr(a.addr, true); err != nil {
			return settingErrorf(a.key, "%q: %v", a.addr, err)
		}
	}

	if c.Advertise != "" {
		if err := checkHost(c.Advertise); err != nil {
			return settingErrorf("advertise", "%v (without a port)", err)
		}
	}

	if c.Advertise == "" && (c.PublicMeshPort != 0 || c.PublicGossipPort != 0) {
		return settingErrorf("advertise", "is missing: name the host that has the ports of --advertise-mesh-port and --advertise-gossip-port")
	}

	if err := checkAdvertised(c.AdvertisePlayers); err != nil {
		return settingErrorf("advertise-players", "%q: %v", c.AdvertisePlayers, err)
	}

	for _, j := range c.Join {
		if err := checkAddr(strings.TrimPrefix(j, "dns+"), false); err != nil {
			return settingErrorf("join", "%q: %v; name the gossip address of a node, such as 10.0.0.1:7302, or dns+NAME:7302", j, err)
		}
	}
	return nil
}

func checkRanges(c *Config) error {
	for _, n := range []struct {
		key                string
		value, least, most int
	}{{"expect", c.Expect, 0, 1000}, {"rate-limit", c.RateLimit, 0, 1_000_000}, {"connections-per-address", c.AddressConns, 0, 10_000_000},
		{"new-connections-per-address", c.AddressRate, 0, 1_000_000}, {"workers", c.Workers, 0, 4096}, {"copies", c.Copies, 0, 3},
		{"guests-per-address", c.GuestRate, 0, 1_000_000}, {"new-connections", c.AcceptRate, 0, 10_000_000},
		{"advertise-mesh-port", c.PublicMeshPort, 0, 65535}, {"advertise-gossip-port", c.PublicGossipPort, 0, 65535}} {
		if n.value < n.least || n.value > n.most {
			return settingErrorf(n.key, "%d: want %d to %d", n.value, n.least, n.most)
		}
	}

	for _, d := range []struct {
		key                string
		value, least, most time.Duration
	}{{"heartbeat", c.Heartbeat, 100 * time.Millisecond, 10 * time.Minute},
		{"session-ttl", c.SessionTTL, 100 * time.Millisecond, 24 * time.Hour},
		{"guest-ttl", c.GuestTTL, time.Second, 366 * 24 * time.Hour},
		{"drain-timeout", c.DrainTimeout, 0, 24 * time.Hour}, {"idle", c.Idle, time.Second, 7 * 24 * time.Hour}} {
		if d.value < d.least || d.value > d.most {
			return settingErrorf(d.key, "%v: want %v to %v", d.value, d.least, d.most)
		}
	}
	return nil
}

func checkEnums(c *Config) error {
	for _, w := range []struct{ key, value, words string }{
		{"policy", c.Policy, "available quorum"}, {"dispatch", c.Dispatch, "sharded single per-player"},
		{"restore", c.Restore, "lazy eager"}, {"auth", c.Auth, "none jwt"}, {"log-level", c.LogLevel, "debug info warn error"},
		{"log-format", c.LogFormat, "text json"},
	} {
		list := strings.Fields(w.words)
		if !slices.Contains(list, w.value) {
			return settingErrorf(w.key, "%q: want %s%s", w.value, strings.Join(list, " or "), didYouMean(w.value, list))
		}
	}
	return nil
}

// checkStore checks --store and --data-dir, which must be consistent.
func checkStore(c *Config) error {
	switch {
	case c.Store == "mem" && c.DataDir != "":
		return settingErrorf("data-dir",
			"--store mem keeps nothing on disk: leave one of the two out (a data directory alone means --store files)")
	case c.Store == "files" && c.DataDir == "":
		return settingErrorf("store", "files need --data-dir DIR")
	case c.Store == "mem", c.Store == "files":
		return nil
	case strings.HasPrefix(c.Store, "postgres://"), strings.HasPrefix(c.Store, "postgresql://"):
		return nil
	}

	// The error does not show the value: it may be a password given to the wrong setting.
	return settingErrorf("store", "want mem, files or postgres://USER@HOST/DATABASE")
}
