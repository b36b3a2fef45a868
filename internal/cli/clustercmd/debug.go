package clustercmd

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

func newDebug(e *cmdkit.Process) *cobra.Command {
	bundle := &cobra.Command{
		Use:   "bundle [FILE]",
		Short: "Write an archive with the state of all nodes, without secrets",
		Long: `Asks every node for its settings, metrics, events and goroutines, and the cluster for its members, table, slow handlers
and failed messages. Writes them into one archive (default: gamed-debug-TIME.tar.gz).

Keys, tokens and passwords are not in it. Names of players and rooms are: review it before you publish it. With tokens it needs the
role admin.`,
		Example: `  gamed cluster debug bundle
  gamed cluster debug bundle /tmp/report.tar.gz --admin 10.0.0.2:7303`,
		Args: cobra.MaximumNArgs(1),
	}

	a := cmdkit.AddAdminClient(bundle, e)
	bundle.RunE = cmdkit.Action(func(cmd *cobra.Command, args []string) error {
		file := "gamed-debug-" + time.Now().UTC().Format("20060102-150405") + ".tar.gz"
		if len(args) > 0 {
			file = args[0]
		}

		files, missing, err := collectDebugFiles(cmd.Context(), a)
		if err != nil {
			return err
		}
		if err := writeArchive(file, files); err != nil {
			return err
		}

		fmt.Fprintf(e.Stdout, "%s: %d files\n", file, len(files))
		for _, m := range missing {
			fmt.Fprintln(e.Stdout, "missing:", cmdkit.Printable(m))
		}
		return nil
	})

	return cmdkit.NewGroup("debug", "Collect what a bug report needs", bundle)
}

// collectDebugFiles asks all nodes for their files. If a node does not respond, its files are missing, and the others are still collected.
func collectDebugFiles(ctx context.Context, a *admin.Client) (files map[string][]byte, missing []string, err error) {
	files = map[string][]byte{}
	members, err := admin.ListMembers.Call(ctx, a, admin.None{})
	if err != nil {
		return nil, nil, err
	}

	for _, endpoint := range []string{"members", "verdict", "table", "stats", "history", "limits", "supervision", "deadletters"} {
		var v json.RawMessage
		if err := a.Do(ctx, http.MethodGet, "/api/v1/"+endpoint, &v); err != nil {
			missing = append(missing, endpoint+": "+err.Error())
			continue
		}
		files["cluster/"+endpoint+".json"] = v
	}

	for _, m := range members {
		if m.State == "dead" {
			missing = append(missing, m.Node+": it is dead")
			continue
		}
		nodeFiles, err := admin.GetDebugFiles.Call(ctx, a, m.Node)
		if err != nil {
			missing = append(missing, m.Node+": "+err.Error())
			continue
		}
		for name, text := range nodeFiles {
			files[path.Clean("/" + m.Node + "/" + name)[1:]] = text // a name with .. must not lead out of the archive's folder
		}
	}
	return files, missing, context.Cause(ctx)
}

// writeArchive writes a new file that only its owner may read.
func writeArchive(file string, files map[string][]byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return cmdkit.UsageError(fmt.Errorf("write the archive: %w", err))
	}

	zip := gzip.NewWriter(f)
	out := tar.NewWriter(zip)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		head := &tar.Header{Name: "gamed-debug/" + name, Mode: 0o600, Size: int64(len(files[name])), ModTime: time.Now()}
		err = cmp.Or(err, out.WriteHeader(head))
		_, _ = out.Write(files[name]) // Close reports the error again
	}

	if err = errors.Join(err, out.Close(), zip.Close(), f.Close()); err != nil {
		return fmt.Errorf("write the archive: %w", err)
	}
	return nil
}
