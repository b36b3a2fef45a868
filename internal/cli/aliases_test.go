package cli

import (
	"strings"
	"testing"

	"gamed/internal/cli/cmdkit"
)

func TestAliases_CoverVersion02(t *testing.T) {
	const commands = `backup bridge certs config init restore serve store token version play dev new types update account check deadletters
		debug events health locate members player players rooms state supervision table top trace ban close decommission drain erase forget
		kick link recover release revoke undrain`
	for name := range strings.FieldsSeq(commands) {
		if help := expect(t, cmdkit.ExitOK, name, "--help"); !strings.Contains(help, "Flags:") {
			t.Errorf("%s --help = %q, want the help of a command", name, help)
		}
	}
}

func TestAliases_KeepArgumentsAndFlags(t *testing.T) {
	for line, want := range map[string]string{
		"--admin drain members -o json": "node list --admin drain -o json",
		"undrain b":                     "node drain --undo b",
		"deadletters retry x":           "cluster deadletters retry x",
		"player -o json ann":            "player session -o json ann",
		"player ban members":            "player ban members",
		"player":                        "player",
		"--node top":                    "--node top",
	} {
		if got := strings.Join(expandAlias(NewRoot(&newTerminal().Env), strings.Fields(line)), " "); got != want {
			t.Errorf("expandAlias(%s) = %s, want %s", line, got, want)
		}
	}
}
