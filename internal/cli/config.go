package cli

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/cluster"
	"gamed/internal/config"
	"gamed/protocol"
)

// setting is one row of `gamed node config`.
type setting struct {
	Key    string `json:"key"`
	Value  any    `json:"value"`
	Origin string `json:"origin"`
}

func newConfig(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "Print a node's effective settings, and the source of each",
		Long: `Reads the flags of "gamed serve", the environment and the file as serve does, validates them and prints the result.
Secrets are redacted. With -o yaml the output can be used as --config FILE. Later sources win: default, file, environment, flag.`,
		Example: `  GAMED_EXPECT=3 gamed node config --config gamed.yaml --log-level debug
  gamed node config -o yaml > gamed.yaml`,
		Args: cobra.NoArgs,
	}

	addConfigFlags(cmd)
	o := cmdkit.AddOutput(cmd, "yaml")
	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, _ []string) error {
		_, l, err := loadConfig(cmd, e)
		if err != nil {
			return err
		}

		var list []setting
		for _, f := range config.Fields() {
			list = append(list, setting{Key: f.Key, Value: f.Value(&l.Config), Origin: l.Origin(f.Key)})
		}
		if o.Format == "yaml" {
			return printYAML(e.Stdout, list)
		}

		return o.PrintJSONOrText(e.Stdout, list, func(out io.Writer) {
			rows := make([]string, len(list))
			for i, s := range list {
				f, _ := config.Lookup(s.Key)
				rows[i] = fmt.Sprintf("%s\t%s\t%s", s.Key, f.RedactedText(&l.Config), s.Origin)
			}
			cmdkit.PrintColumns(out, "SETTING\tVALUE\tFROM", rows)
		})
	})
	return cmd
}

func printYAML(out io.Writer, list []setting) error {
	for _, s := range list {
		b, err := yaml.MarshalWithOptions(map[string]any{s.Key: s.Value}, yaml.Flow(false))
		if err != nil {
			return fmt.Errorf("write %s: %w", s.Key, err)
		}
		if s.Value == "" {
			b = []byte(s.Key + ":")
		}
		if _, err := fmt.Fprintf(out, "%s # %s\n", strings.TrimSpace(string(b)), s.Origin); err != nil {
			return fmt.Errorf("write answer: %w", err)
		}
	}
	return nil
}

func newVersion(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "version", Short: "Print the version", Args: cobra.NoArgs}
	a := cmdkit.AddLazyAdminClient(cmd, &e.Process)
	o := cmdkit.AddOutput(cmd)
	cmd.Flags().Lookup("admin").Usage = "also print the versions of a cluster's nodes: admin `HOST:PORT` of any node"

	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, _ []string) error {
		v := map[string]any{"version": e.version(), "go": runtime.Version(), "os": runtime.GOOS, "arch": runtime.GOARCH,
			"protocol": protocol.Version, "wire_min": cluster.WireMin, "wire_max": cluster.WireMax}
		builtOn := ""
		library := cmp.Or(libraryVersion(), Release)
		v["gamed"] = library
		if library != Release || !namesRelease(e.version()) {
			builtOn = "\nbuilt on gamed " + library
		}

		var nodes []admin.Member
		if cmd.Flags().Changed("admin") {
			if err := a.ResolveURLAndToken(); err != nil {
				return err
			}
			var err error
			if nodes, err = admin.ListMembers.Call(cmd.Context(), &a.Client, admin.None{}); err != nil {
				return err
			}
			versions := map[string]string{}
			for _, m := range nodes {
				versions[m.Node] = m.Version
			}
			v["nodes"] = versions
		}

		return o.PrintJSONOrText(e.Stdout, v, func(out io.Writer) {
			fmt.Fprintf(out, "%s\nspeaks player protocol %d, and with other nodes wire versions %d to %d\n", e.versionLine()+builtOn,
				protocol.Version,
				cluster.WireMin, cluster.WireMax) // in a single write: a reader that needs only the first line closes the pipe after it
			for _, m := range nodes {
				fmt.Fprintln(out, cmdkit.Printable(m.Node), cmdkit.Printable(m.Version))
			}
		})
	})
	return cmd
}

func (p Program) versionLine() string {
	return strings.Join([]string{"gamed", p.version(), runtime.Version(), runtime.GOOS + "/" + runtime.GOARCH}, " ")
}
