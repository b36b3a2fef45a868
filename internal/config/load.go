package config

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"gamed/internal/config/textfile"
)

// Input names the sources that Load reads.
type Input struct {
	File  string              // a YAML file; "": none
	Env   []string            // KEY=value, as os.Environ returns them; only keys with GAMED_ are read
	Flags map[string][]string // values by key, only for flags that were given

	HasTokenCheck bool // the program verifies player tokens itself
}

// Loaded is a configuration that remembers where each value came from.
type Loaded struct {
	Config
	origin map[string]string // the source of each setting that was given
}

// Origin returns where the value of a setting came from: "default", "FILE:LINE", "env NAME" or "flag --KEY".
func (l *Loaded) Origin(key string) string { return cmp.Or(l.origin[key], "default") }

// Load reads all sources and validates the result. Its errors have the type *Error or are about a file that cannot be read.
//
// An unknown variable GAMED_X is an error if it looks like a misspelt setting. Example: if a node ignored GAMED_JION, it would start a
// second cluster. Variables that a container platform derives from a service's name are always ignored.
func Load(in Input) (*Loaded, error) {
	l := &Loaded{Config: Default(), origin: map[string]string{}}
	l.HasTokenCheck = in.HasTokenCheck
	if in.File != "" {
		if err := l.applyYAMLFile(in.File); err != nil {
			return nil, err
		}
	}

	if err := l.applyEnv(in.Env); err != nil {
		return nil, err
	}

	for _, f := range Fields() {
		if values, ok := in.Flags[f.Key]; ok {
			if err := l.setWithOrigin(f, values, "flag --"+f.Key); err != nil {
				return nil, err
			}
		}
	}

	if err := l.expandPort(in.Env); err != nil {
		return nil, err
	}
	if l.Store == "bolt" { // the store's former name
		l.Store = "files"
	}
	if l.DataDir != "" && l.origin["store"] == "" {
		l.Store = "files"
		l.origin["store"] = l.Origin("data-dir")
	}
	if l.Domain != "" && l.origin["listen"] == "" {
		l.Listen = "0.0.0.0:443"
		l.origin["listen"] = l.Origin("domain")
	}

	if err := l.Validate(); err != nil {
		if e, ok := errors.AsType[*Error](err); ok {
			e.Origin = l.origin[e.Key]
		}
		return nil, err
	}
	return l, nil
}

// expandPort replaces $PORT in --listen. Hosting services name the port in that variable, and the image has no shell to expand it.
func (l *Loaded) expandPort(env []string) error {
	host, usesVariable := strings.CutSuffix(l.Listen, ":$PORT")
	if !usesVariable {
		return nil
	}

	for _, variable := range env {
		if port, ok := strings.CutPrefix(variable, "PORT="); ok {
			l.Listen = host + ":" + port
			return nil
		}
	}
	return &Error{Key: "listen", Origin: l.Origin("listen"), Reason: "the environment variable PORT is not set: set it, or name the port"}
}

func (l *Loaded) setWithOrigin(f Field, values []string, origin string) error {
	if err := f.parseAndSet(&l.Config, values); err != nil {
		return &Error{Key: f.Key, Origin: origin, Reason: err.Error()}
	}
	l.origin[f.Key] = origin
	return nil
}

// notSettings are variables with GAMED_ that are not settings of a node. For example, GAMED_SERVER tells commands which node to ask.
var notSettings = map[string]bool{"GAMED_CONFIG": true, "GAMED_SERVER": true}

// platformVariable matches the variables that Kubernetes and Docker set for a service or a linked container whose name begins with "gamed".
// For a service gamed-tls these are GAMED_TLS_SERVICE_HOST, GAMED_TLS_PORT, GAMED_TLS_PORT_7300_TCP_ADDR and others.
var platformVariable = regexp.MustCompile(
	`^GAMED_(.+_)?(SERVICE_HOST|SERVICE_PORT(_.+)?|PORT(_[0-9]+(_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)` +
		`?|ENV_.+)$`)

// isSetByPlatform reports whether a container platform has set the variable. For a linked container, Docker also sets
// GAMED_NAME=/this-container/gamed.
func isSetByPlatform(name, value string) bool {
	return platformVariable.MatchString(name) || strings.HasSuffix(name, "_NAME") && strings.HasPrefix(value, "/")
}

// applyEnv sets all settings of the environment, and looks for misspelt variables.
func (l *Loaded) applyEnv(env []string) error {
	values := map[string]string{}
	for _, kv := range env {
		if k, v, ok := strings.Cut(kv, "="); ok && strings.HasPrefix(k, "GAMED_") && !notSettings[k] {
			values[k] = v
		}
	}

	known := []string{"GAMED_CONFIG"}
	for _, f := range Fields() {
		known = append(known, f.Env)
		v, ok := values[f.Env]
		delete(values, f.Env)
		if platformVariable.MatchString(f.Env) && strings.Contains(v, "://") { // a container platform's tcp://HOST:PORT, not a setting
			continue
		}

		if f.EnvFile != "" {
			known = append(known, f.EnvFile)
			if path := values[f.EnvFile]; path != "" {
				if ok && v != "" {
					return &Error{Key: f.Key, Reason: fmt.Sprintf("both %s and %s are set: use one", f.Env, f.EnvFile)}
				}
				secret, err := ReadSecret(path)
				if err != nil {
					return &Error{Key: f.Key, Origin: "env " + f.EnvFile, Reason: Redact(err.Error(), path)}
				}
				if err := l.setWithOrigin(f, []string{secret}, "env "+f.EnvFile); err != nil {
					return err
				}
			}
			delete(values, f.EnvFile)
		}

		if v == "" { // compose files pass variables that are not set as empty ones
			continue
		}
		if err := l.setWithOrigin(f, []string{v}, "env "+f.Env); err != nil {
			return err
		}
	}

	for k, v := range values {
		if isSetByPlatform(k, v) {
			continue
		}
		for _, name := range known {
			// In a short name, two edits make a different word: GAMED_HOME is not a typo for GAMED_NODE.
			if d := editDistance(k, name); d <= 1 || d == 2 && len(name) >= len("GAMED_")+7 {
				return &Error{Reason: fmt.Sprintf("environment variable %s is not known: did you mean %s?", k, name)}
			}
		}
	}
	return nil
}

// maxSecret is the longest secret in a file, in bytes.
const maxSecret = 4096

// ReadSecret reads a secret of 1 to 4,096 bytes from a file. Newlines at the end are removed.
func ReadSecret(path string) (string, error) {
	b, err := textfile.Read(path, 4*maxSecret)
	if err != nil {
		return "", fmt.Errorf("read secret: %w", err)
	}
	s := strings.TrimRight(string(b), "\r\n")
	if s == "" || len(s) > maxSecret {
		return "", fmt.Errorf("read secret: %s holds %d bytes: want 1 to %d", path, len(s), maxSecret)
	}
	return s, nil
}
