package cli

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/big"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
	"gamed/protocol"
)

const day = 24 * time.Hour

// caDays is the default lifetime of a CA.
const caDays = 3650

func newCerts(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Create the CA, certificates and keys of a cluster",
		Long: `Creates the credentials of the nodes. The directory with the CA's key (ca.key) stays with whoever issues certificates; a
node gets ca.pem, its own NAME.pem and NAME.key, and the gossip key. A node's certificate is valid only for its --node name,
unless it is created with --shared.

Nodes reload changed files within seconds, or on SIGHUP. To replace the CA of a running cluster, create the new one in another
directory and do each step on all nodes before the next: concatenate both ca.pem in the --mesh-ca file; give each node a certificate
from the new CA; remove the old ca.pem from the file.`,
		Example: `  gamed certs ca certs
  gamed certs node certs gamed-1 gamed-2 gamed-3
  gamed certs renew certs
  gamed certs revoke certs gamed-3
  gamed certs server certs players game.example 203.0.113.7
  gamed certs gossip-key certs/gossip.key
  gamed certs admin-token certs/admin.tokens --role operator --name ann > ann.token`,
		Args: cmdkit.RejectUnknownCommand,
		RunE: cmdkit.Action(func(cmd *cobra.Command, _ []string) error {
			return cmdkit.UsageError(fmt.Errorf("a subcommand is required: see %s --help", cmd.CommandPath()))
		}),
	}

	cmd.AddCommand(newCertsCA(e), newCertsNode(e), newCertsServer(e), newCertsRenew(e), newCertsRevoke(e), newCertsACME(e),
		newGossipKey(e), newAdminToken(e))
	return cmd
}

func newCertsCA(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "ca DIR", Short: "Create the CA that nodes trust", Args: cmdkit.ArgsFromUsage,
		Long: "Creates DIR, DIR/ca.pem and DIR/ca.key. An existing CA is not replaced."}
	days := cmd.Flags().Int("days", caDays, "validity in `DAYS`")
	cluster := cmd.Flags().String("cluster", config.Default().Cluster, "display `NAME` of the cluster")
	o := cmdkit.AddOutput(cmd)
	cmd.RunE = cmdkit.Action(func(_ *cobra.Command, args []string) error {
		file := filepath.Join(args[0], "ca")
		if _, err := os.Stat(file + ".key"); err == nil {
			return cmdkit.UsageError(fmt.Errorf("%s.key already exists, and nodes with different CAs do not trust each other: "+
				"use another directory", file))
		}
		if err := (secretsDir{path: args[0]}).refuseIfLost(); err != nil {
			return err
		}
		if err := os.MkdirAll(args[0], 0o700); err != nil {
			return cmdkit.UsageError(err)
		}
		_, p, err := auth.NewCA(*cluster, time.Duration(*days)*day)
		if err != nil {
			return err
		}
		return writeCertificates(e, o, map[string]auth.Pair{file: p})
	})
	return cmd
}

// writeCertificates writes certificates with their keys and prints where. The map's keys are the names of the files without .pem and .key.
func writeCertificates(e *Env, o *cmdkit.Output, pairs map[string]auth.Pair) error {
	type row struct {
		Certificate string `json:"certificate"`
		Key         string `json:"key"`
	}
	var rows []row
	for _, file := range slices.Sorted(maps.Keys(pairs)) {
		if err := pairs[file].Write(file); err != nil {
			return cmdkit.UsageError(err)
		}
		rows = append(rows, row{file + ".pem", file + ".key"})
	}

	return o.PrintJSONOrText(e.Stdout, rows, func(out io.Writer) {
		for _, r := range rows {
			fmt.Fprintln(out, r.Certificate, r.Key)
		}
	})
}

// withCA is Action for a command whose first argument is the directory of a CA.
func withCA(run func(ca *auth.CA, args []string) error) func(*cobra.Command, []string) error {
	return cmdkit.Action(func(_ *cobra.Command, args []string) error {
		ca, err := auth.ReadCA(filepath.Join(args[0], "ca"))
		if dir := (secretsDir{path: args[0]}); err != nil && dir.hasNodeDir() {
			return cmp.Or(dir.refuseIfLost(), err)
		}
		if err != nil {
			return cmdkit.UsageError(fmt.Errorf("%w (gamed certs ca %s creates one)", err, args[0]))
		}
		return run(ca, args)
	})
}

func newCertsNode(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "node DIR NAME…", Short: "Create node certificates for the mesh", Args: cobra.MinimumNArgs(2),
		Long: `Creates DIR/NAME.pem and DIR/NAME.key for each node name, signed by the CA in DIR. Existing files are replaced.

With --shared, one certificate serves all nodes, and NAME is only the name of its files. A new node then needs no new certificate.
But if one machine is stolen, all nodes need a new one.`,
		Example: `  gamed certs node certs gamed-1 gamed-2 gamed-3
  gamed certs node certs nodes --shared`}

	days := cmd.Flags().Int("days", 365, "validity in `DAYS`")
	isShared := cmd.Flags().Bool("shared", false, "make the certificate valid for every node, whatever its name")
	o := cmdkit.AddOutput(cmd)
	cmd.RunE = withCA(func(ca *auth.CA, args []string) error {
		pairs := map[string]auth.Pair{}
		for _, name := range args[1:] {
			if !protocol.ValidPlayer(name) || name == "ca" {
				return cmdkit.UsageError(fmt.Errorf("node name %q: want 1 to 64 of A-Z a-z 0-9 _ . - and not ca", name))
			}
			node := name
			if *isShared {
				node = auth.AnyNode
			}
			p, err := ca.IssueNode(node, time.Duration(*days)*day)
			if err != nil {
				return cmdkit.UsageError(err)
			}
			pairs[filepath.Join(args[0], name)] = p
		}
		return writeCertificates(e, o, pairs)
	})
	return cmd
}

func newCertsServer(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "server DIR NAME HOST…", Short: "Create a certificate for the player port", Args: cobra.MinimumNArgs(3),
		Long: `Creates DIR/NAME.pem and DIR/NAME.key for hosts, signed by the CA in DIR. Use it for tests, and for clients that bundle
ca.pem. Other clients need a certificate from a public CA.`}
	days := cmd.Flags().Int("days", 365, "validity in `DAYS`")
	o := cmdkit.AddOutput(cmd)
	cmd.RunE = withCA(func(ca *auth.CA, args []string) error {
		if !protocol.ValidPlayer(args[1]) || args[1] == "ca" {
			return cmdkit.UsageError(fmt.Errorf("%q is not a valid file name here: want 1 to 64 of A-Z a-z 0-9 _ . - and not ca", args[1]))
		}
		p, err := ca.IssueServer(time.Duration(*days)*day, args[2:]...)
		if err != nil {
			return cmdkit.UsageError(err)
		}
		return writeCertificates(e, o, map[string]auth.Pair{filepath.Join(args[0], args[1]): p})
	})
	return cmd
}

func newCertsRenew(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "renew DIR", Short: "Renew all certificates that the CA in DIR has signed", Args: cmdkit.ArgsFromUsage,
		Long: `Replaces each DIR/NAME.pem and DIR/NAME.key with a new certificate for the same names, even if it has expired. It skips
those that are revoked or from another CA. If the CA would expire before them, DIR/ca.pem is renewed too, for ten years
and with the same key.

Then give the changed files to the nodes, in any order. They reload them within seconds. Nothing restarts, and players stay connected.
In a directory of gamed init, the copies in DIR/node are replaced too.`}

	days := cmd.Flags().Int("days", 365, "validity in `DAYS`")
	o := cmdkit.AddOutput(cmd)
	cmd.RunE = withCA(func(ca *auth.CA, args []string) error {
		if *days < 1 || *days > caDays {
			return cmdkit.UsageError(fmt.Errorf("--days %d: want 1 to %d", *days, caDays))
		}

		dir := secretsDir{path: args[0]}
		if err := dir.refuseIfLost(); err != nil {
			return err
		}

		pairs, err := renewCertificates(e, ca, args[0], time.Duration(*days)*day)
		if err != nil {
			return cmdkit.UsageError(err)
		}
		if err := writeCertificates(e, o, pairs); err != nil {
			return err
		}

		if dir.hasNodeDir() {
			return dir.copyNodeSecrets()
		}
		return nil
	})
	return cmd
}

// renewCertificates returns the new certificates for a directory, as writeCertificates takes them. It extends the CA if that is needed.
func renewCertificates(e *Env, ca *auth.CA, dir string, validFor time.Duration) (map[string]auth.Pair, error) {
	renewable, err := findRenewableCertificates(e, ca, dir)
	if err != nil {
		return nil, err
	}
	if len(renewable) == 0 {
		return nil, fmt.Errorf("%s has no certificate to renew: gamed certs node and gamed certs server create them", dir)
	}

	if caFile := filepath.Join(dir, "ca.pem"); time.Until(ca.NotAfter()) < validFor {
		if err := ca.Extend(caFile, caDays*day); err != nil {
			return nil, err
		}
		fmt.Fprintf(e.Stderr, "%s is renewed too: give it to all nodes, and to clients that bundle it\n", caFile)
	}

	pairs := map[string]auth.Pair{}
	for file, old := range renewable {
		if pairs[file], err = ca.Renew(old, validFor); err != nil {
			return nil, err
		}
	}
	return pairs, nil
}

// findRenewableCertificates returns the certificates by their paths without .pem. It prints which ones it skips.
func findRenewableCertificates(e *Env, ca *auth.CA, dir string) (map[string]*x509.Certificate, error) {
	roots, err := auth.LoadRoots(filepath.Join(dir, "ca.pem"), nil)
	if err != nil {
		return nil, err
	}

	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}

	renewable := map[string]*x509.Certificate{}
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		file, isPEM := strings.CutSuffix(path, ".pem")
		if !isPEM || entry.Name() == "ca.pem" {
			continue
		}

		cert, err := secretsDir{path: dir}.readIssued(ca, path)
		switch {
		case errors.Is(err, os.ErrPermission):
			return nil, err
		case err != nil:
			fmt.Fprintln(e.Stderr, "not renewed:", err)
		case roots.IsRevoked(cert):
			fmt.Fprintf(e.Stderr, "not renewed: certificate %s is revoked\n", path)
		case !cert.IsCA:
			renewable[file] = cert
		}
	}
	return renewable, nil
}

func newCertsRevoke(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "revoke DIR CERTIFICATE…", Short: "Revoke nodes' certificates, such as that of a stolen machine",
		Args: cobra.MinimumNArgs(2),
		Long: `Adds certificates to the revocation list in DIR/ca.pem. Then give ca.pem to all nodes, as their --mesh-ca file. They
reload it within seconds, close their links to nodes that present a revoked certificate, and accept no new ones.
Revocation is permanent. Revoke first, and then issue a new certificate: gamed certs node overwrites the old one in DIR/NAME.pem.

CERTIFICATE is a node's name (its certificate is DIR/NAME.pem), a file, or a serial number, as nodes log it with "mesh link up".
The holder of a certificate may know the gossip key too: rotate it with gamed certs gossip-key.`,
		Example: `  gamed certs revoke certs gamed-3
  gamed certs revoke certs 5f0c9a7714e0b2d1a39c55d0e6f1a2b3`}

	o := cmdkit.AddOutput(cmd)
	cmd.RunE = withCA(func(ca *auth.CA, args []string) error {
		var serials []*big.Int
		var rows []string
		for _, arg := range args[1:] {
			serial, err := resolveSerial(ca, args[0], arg)
			if err != nil {
				return cmdkit.UsageError(err)
			}
			serials = append(serials, serial)
			rows = append(rows, serial.Text(16))
		}

		file := filepath.Join(args[0], "ca.pem")
		if err := ca.Revoke(file, serials...); err != nil {
			return cmdkit.UsageError(err)
		}

		return o.PrintJSONOrText(e.Stdout, map[string]any{"file": file, "revoked": rows}, func(out io.Writer) {
			fmt.Fprintf(out, "revoked: %s\nnow give %s to all nodes (--mesh-ca)\n", strings.Join(rows, " "), file)
		})
	})
	return cmd
}

// resolveSerial returns the serial number of a certificate. arg is a node's name, a file, or the number itself.
func resolveSerial(ca *auth.CA, dir, arg string) (*big.Int, error) {
	for _, file := range []string{filepath.Join(dir, arg+".pem"), arg} {
		if info, err := os.Stat(file); err != nil || info.IsDir() {
			continue
		}
		cert, err := ca.ReadIssued(file)
		if err != nil {
			return nil, err
		}
		if cert.IsCA {
			return nil, fmt.Errorf("%s is the CA's own certificate: to replace the CA see gamed certs --help", file)
		}
		return cert.SerialNumber, nil
	}

	if serial, ok := new(big.Int).SetString(arg, 16); ok && serial.Sign() > 0 && len(arg) >= 8 {
		return serial, nil
	}
	return nil, fmt.Errorf("%q is not a node with a certificate in %s, nor a file or a serial number (8 or more hex digits)", arg, dir)
}

func newGossipKey(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "gossip-key FILE", Short: "Create or rotate the gossip encryption key", Args: cmdkit.ArgsFromUsage,
		Long: `Creates FILE with a new key. To rotate the key of a running cluster, do each step, give the file to all nodes, and
continue when all have reloaded it (gamed_node_secret_reads_total): --add adds a new key that only decrypts; --use makes it the key that
encrypts; --drop removes the old key.`}
	add := cmd.Flags().Bool("add", false, "first step: add a new key that only decrypts")
	use := cmd.Flags().Bool("use", false, "second step: encrypt with the other key")
	drop := cmd.Flags().Bool("drop", false, "third step: keep only the key that encrypts")
	cmd.MarkFlagsMutuallyExclusive("add", "use", "drop")

	o := cmdkit.AddOutput(cmd)
	cmd.RunE = cmdkit.Action(func(_ *cobra.Command, args []string) error {
		keys, err := rotateGossipKeys(args[0], *add, *use, *drop)
		if err != nil {
			return cmdkit.UsageError(err)
		}
		if err := auth.WriteFile(args[0], []byte(keys.Text())); err != nil {
			return cmdkit.UsageError(err)
		}
		return o.PrintJSONOrText(e.Stdout, map[string]any{"file": args[0], "keys": len(keys)}, func(out io.Writer) {
			fmt.Fprintf(out, "%s: %s\n", args[0], admin.Plural(len(keys), "key"))
		})
	})
	return cmd
}

// rotateGossipKeys returns the gossip keys of a file after one step of a key rotation.
func rotateGossipKeys(file string, add, use, drop bool) (auth.GossipKeys, error) {
	if !add && !use && !drop {
		if _, err := os.Stat(file); err == nil {
			return nil, fmt.Errorf("%s already exists: --add, --use and --drop rotate it step by step", file)
		}
		return auth.GossipKeys{auth.NewGossipKey()}, nil
	}

	keys, err := auth.ReadGossipKeys(file)
	switch {
	case err != nil:
		return nil, err
	case add && len(keys) == 2, !add && len(keys) == 1:
		return nil, fmt.Errorf("%s has %s, so this step is out of order: the steps are --add, --use, --drop",
			file, admin.Plural(len(keys), "key"))
	case add:
		return append(keys, auth.NewGossipKey()), nil
	case use:
		return auth.GossipKeys{keys[1], keys[0]}, nil
	}
	return keys[:1], nil
}

func newAdminToken(e *Env) *cobra.Command {
	cmd := &cobra.Command{Use: "admin-token FILE", Short: "Create an operator's token for the admin port", Args: cmdkit.ArgsFromUsage,
		Long: `Prints a new token and adds its line to FILE, the nodes' --admin-token-file. FILE stores only the token's hash. Commands
take the token from the file named by their --admin-token-file or GAMED_ADMIN_TOKEN_FILE. Roles: a viewer is read-only, an operator can
also drain, kick and close, a backend only delivers to games, asks them and manages accounts, backup only takes backups, and an admin may
do everything. To revoke a token, delete its line.`}

	role := cmd.Flags().String("role", "viewer", "what the bearer may do: viewer, operator, admin, backend or backup (`ROLE`)")
	name := cmd.Flags().String("name", "", "`NAME` of the bearer, for the audit log")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(auth.OperatorRoles, cobra.ShellCompDirectiveNoFileComp))
	o := cmdkit.AddOutput(cmd)
	cmd.RunE = cmdkit.Action(func(_ *cobra.Command, args []string) error {
		if !protocol.ValidPlayer(*name) {
			return cmdkit.UsageError(errors.New("--name NAME is missing, or not 1 to 64 of A-Z a-z 0-9 _ . -"))
		}

		text, err := auth.ReadFile(args[0])
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return cmdkit.UsageError(err)
		}

		token := auth.NewOperatorToken()
		text = fmt.Appendln(text, auth.OperatorLine(*role, *name, token))
		if _, err := auth.ParseOperators(string(text)); err != nil {
			return cmdkit.UsageError(err)
		}
		if err := auth.WriteFile(args[0], text); err != nil {
			return cmdkit.UsageError(err)
		}

		return o.PrintJSONOrText(e.Stdout, map[string]string{"token": token, "role": *role, "name": *name},
			func(out io.Writer) { fmt.Fprintln(out, token) })
	})
	return cmd
}
