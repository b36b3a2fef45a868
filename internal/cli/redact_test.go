package cli

import (
	"strings"
	"testing"

	"gamed/internal/config"
)

func TestSecrets_RedactedInOutputOfCommands(t *testing.T) {
	for _, value := range []string{"postgres://u:hunter2@db/x", "https://u:hunter,hunter@db:1", `u:hunter" hunter@db`,
		"https://db/x?password=hunter,hunter", "postgres://u:hunter/?hunter@db", "host=db password=hunter2"} {
		commands := [][]string{{"--config", value}, {"check", "--admin", value}, {"-store=" + value}, {value}, {"serve", value}}
		for _, f := range config.Fields() {
			commands = append(commands, []string{"config", "-o", "json", "--" + f.Key + "=" + value})
		}
		check := func(args []string, environ ...string) {
			var out strings.Builder
			Run(args, &Env{
				Stdout: &out, Stderr: &out, Environ: environ,
			})
			if strings.Contains(out.String(), "hunter") {
				t.Errorf("%q %q printed %.300s, want the password redacted", environ, args, &out)
			}
		}

		for _, args := range commands {
			check(args)
		}
		check([]string{"members"}, "GAMED_SERVER="+value)
		check([]string{"config"}, "GAMED_CONFIG="+value)
		if _, err := (Program{}).ParseFlags([]string{"-store=" + value}); err == nil || strings.Contains(err.Error(), "hunter") {
			t.Errorf("ParseFlags = %v, want an error without the password", err)
		}
	}

	for _, value := range []string{"postgres://gamed@db:5432/x", "/var/lib/gamed@1", "https://login.example.com/keys?p=signin"} {
		if got := config.Redact(value, value); got != value {
			t.Errorf("Redact(%s) = %s, want it unchanged", value, got)
		}
	}
}
