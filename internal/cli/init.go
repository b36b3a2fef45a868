package cli

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
)

const (
	initCAValidity          = 3650 * day
	initCertificateValidity = 365 * day
)

// nodeSecrets are the files that a node gets, by the setting that names each.
var nodeSecrets = map[string]string{
	"auth-key-file": "auth.json", "tls-cert": "players.pem", "tls-key": "players.key", "gossip-key-file": "gossip.key",
	"mesh-ca": "ca.pem", "mesh-cert": "nodes.pem", "mesh-key": "nodes.key", "admin-token-file": "admin.tokens",
	"guest-key-file": "guest.json",
}

// initRoles are the roles that get a token.
var initRoles = []string{"admin", "operator", "viewer", "backup"}

// loopbackSettings are for nodes that only their own machine can reach.
const loopbackSettings = `insecure: true
# All players seem to come from one address, that of Docker's port forwarding.
connections-per-address: "off"
new-connections-per-address: "off"
guests-per-address: "off"
`

func newInit(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init DIR",
		Short: "Create all secrets of a cluster, and the settings that use them",
		Long: `Creates what is missing in DIR: a CA, one certificate for all nodes and one for players, the gossip key, the keys that
sign the tokens of players and guests, and a token for each of the roles admin, operator, viewer and backup. It keeps existing files, but
replaces its own certificate for players if that lacks one of --hosts. compose.yaml runs it before the nodes.

It renews its own certificates for nodes and players after two thirds of their lifetime. It never extends the CA, and never moves the
players' certificate to another CA: gamed certs renew DIR does both. --players-certificate refuses a certificate that is neither for one of
--hosts nor for a name of the one in use, and warns if its chain does not verify.

DIR/node gets what a node needs, with the settings in gamed.yaml. Give each node that directory, under the same path. Nodes can sign
only the tokens of guests. Unless --bind is a loopback address, the settings of the standard gamed binary enable only the games trivia
(quiz shows) and bank (the accounts that receive prizes). --games on the nodes chooses others.
DIR/monitoring gets the viewer's token, and the settings of Alertmanager. Nobody else needs the rest: whoever has ca.key can add nodes.
After you change a key or a token in DIR, run the command again. Nodes reload the new copies within seconds.

It never replaces a key that the nodes use. If one is missing or damaged in DIR, it fails and changes nothing. --recover then goes on with
the nodes' copies, and all tokens and certificates stay valid. To replace a role's token and revoke the old one, delete its file.

Environment:
  GAMED_ALERTS_TO       where Alertmanager sends alerts: the URL of a webhook, or mail addresses
  GAMED_SMTP            the mail server for those addresses: smtp://USER:PASSWORD@HOST:587?from=ADDRESS
  GAMED_HEARTBEAT_URL   a dead man's switch, which Alertmanager calls every minute
  GAMED_DOMAIN          a further host, whose certificate gamed certs acme obtains. It needs the next variable
  GAMED_INIT_ACME_FILE  the file which that command writes. Each new certificate in it replaces that of the players
  GAMED_INIT_HOLD       HOST:PORT. As a service without standard input, keep running and renewing, and answer gamed node health there.
                        Docker does not prune the volumes of a running container`,
		Example: `  gamed init /etc/gamed --hosts play.example.com
  gamed serve --config /etc/gamed/node/gamed.yaml --listen 0.0.0.0 --mesh 0.0.0.0 --gossip 0.0.0.0
  cat fullchain.pem privkey.pem | gamed init /etc/gamed --players-certificate -
  gamed init /etc/gamed --recover`,
		Args: cmdkit.ArgsFromUsage,
	}

	bind := cmd.Flags().String("bind", "0.0.0.0",
		"`ADDRESS` on which the players' port is published; with a loopback address, gamed.yaml uses neither TLS nor tokens")
	hosts := cmd.Flags().StringSlice("hosts", nil, "`NAMES` or addresses at which players reach the cluster, besides localhost")
	certificate := cmd.Flags().String("players-certificate", "",
		"`FILE` with your own certificate for players, its chain and its key; - is stdin")
	isRecovery := cmd.Flags().Bool("recover", false, "rebuild the lost files of DIR from the nodes' copies in DIR/node")
	archive := cmd.Flags().String("recover-from", "", "like --recover, with the other keys from a tar archive of DIR in `FILE`; - is stdin")
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		addr, err := netip.ParseAddr(strings.Trim(*bind, "[]"))
		if err != nil {
			return cmdkit.UsageError(fmt.Errorf("--bind %q: want an IP address, such as 127.0.0.1, or 0.0.0.0 for all; names belong in --hosts",
				*bind))
		}

		path, err := filepath.Abs(args[0])
		if err != nil {
			return err
		}

		alerting, err := alertmanagerSettings(e.Getenv, e.Stderr)
		if err != nil {
			return err
		}

		dir := secretsDir{path: path, out: e.Stdout}
		if *isRecovery || *archive != "" {
			if err := dir.recoverFrom(*archive, e.Stdin); err != nil {
				return err
			}
		}

		domain := readPublicDomain(e.Getenv, addr, e.Stderr)
		named := namedHosts(append(*hosts, domain.name), addr)
		var own *bundle
		if *certificate != "" && domain.name != "" {
			return cmdkit.UsageError(errors.New("--players-certificate: the certificate of GAMED_DOMAIN would replace it. First remove that " +
				"setting and the profile acme from .env, and run docker compose up --detach"))
		} else if *certificate != "" {
			if own, err = dir.readPlayersBundle(*certificate, e.Stdin, named); err != nil {
				return cmdkit.UsageError(fmt.Errorf("--players-certificate: %w", err))
			}
		}

		allHosts := slices.Compact(slices.Sorted(slices.Values(slices.Concat(named, localHosts))))
		renew := func() error { return errors.Join(dir.installPublicCertificate(domain, allHosts), dir.renewDue()) }
		update := func() error {
			if err := dir.createMissing(allHosts); err != nil {
				return err
			}
			if own != nil {
				if err := dir.importPlayersBundle(own, e.Stderr); err != nil {
					return err
				}
			}
			if err := renew(); err != nil {
				return err
			}
			return dir.writeServiceFiles(addr.IsLoopback(), e.PublicGames, alerting)
		}

		healthAddr := e.Getenv(holdVariable)
		if err := update(); err != nil || healthAddr == "" || !isDetached(e.Stdin) {
			return err
		}
		return dir.hold(ctx, healthAddr, update, renew)
	})
	return cmd
}

// localHosts are in each players' certificate of the directory's CA.
var localHosts = []string{"127.0.0.1", "localhost"}

// namedHosts returns the hosts that the operator has named.
func namedHosts(names []string, bind netip.Addr) (hosts []string) {
	for _, name := range names {
		if host := strings.TrimSpace(name); host != "" {
			hosts = append(hosts, host)
		}
	}
	if !bind.IsUnspecified() {
		hosts = append(hosts, bind.String())
	}
	return hosts
}

// secretsDir is the directory of gamed init.
type secretsDir struct {
	path string
	out  io.Writer // gets a line for each secret that is created
}

func (d secretsDir) file(name string) string { return filepath.Join(d.path, name) }

func (d secretsDir) createMissing(hosts []string) error {
	if err := d.finishReplacements(); err != nil {
		return err
	}
	if err := d.refuseIfLost(); err != nil {
		return err
	}
	if err := os.MkdirAll(d.path, 0o700); err != nil {
		return err
	}

	// The certificate is written after the key, so it shows that both are complete.
	if err := d.createIfMissing("ca.pem", d.createCA); err != nil {
		return err
	}
	ca, err := auth.ReadCA(d.file("ca"))
	if err != nil {
		return err
	}

	err = errors.Join(
		d.issueIfNeeded(ca, "nodes", nil, func() (auth.Pair, error) { return ca.IssueNode(auth.AnyNode, initCertificateValidity) }),
		d.issueIfNeeded(ca, "players", hosts, func() (auth.Pair, error) { return ca.IssueServer(initCertificateValidity, hosts...) }),
		d.createIfMissing("gossip.key", createGossipKey),
		d.createIfMissing("auth.json", createSigningKey(auth.EdDSA)),
		d.createIfMissing("guest.json", createSigningKey(auth.HS256)), // only nodes sign and verify, and HS256 is faster
	)
	for _, role := range initRoles {
		err = errors.Join(err, d.createIfMissing(role+".token", func(file string) error { return d.createToken(file, role) }))
	}
	return err
}

func (d secretsDir) createIfMissing(name string, create func(file string) error) error {
	if _, err := os.Stat(d.file(name)); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := create(d.file(name)); err != nil {
		return fmt.Errorf("make %s: %w", name, err)
	}

	fmt.Fprintln(d.out, "made", d.file(name))
	return nil
}

func (d secretsDir) createCA(string) error {
	if _, err := os.Stat(d.file("nodes.pem")); err == nil {
		return errors.New("the CA certificate is missing, but nodes.pem, which it signed, exists: restore ca.pem, or use an empty directory")
	}

	_, pair, err := auth.NewCA(config.Default().Cluster, initCAValidity)
	if err != nil {
		return err
	}
	return pair.Write(d.file("ca"))
}

func createGossipKey(file string) error {
	return auth.WriteFile(file, []byte(auth.GossipKeys{auth.NewGossipKey()}.Text()))
}

func createSigningKey(algorithm string) func(file string) error {
	return func(file string) error {
		key, err := auth.NewKey(algorithm, "")
		if err != nil {
			return err
		}
		return auth.WriteKeys(file, []*auth.Key{key})
	}
}

// createToken creates the token of a role. It revokes the role's earlier one, so deleting a token's file rotates the token.
func (d secretsDir) createToken(file, role string) error {
	return d.addToken(file, role, func(line string) bool { return strings.HasPrefix(line, role+" "+role+" ") })
}

// addToken creates a token, and deletes the lines of admin.tokens that isRevoked selects.
func (d secretsDir) addToken(file, role string, isRevoked func(line string) bool) error {
	text, err := auth.ReadFile(d.file("admin.tokens"))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	lines := slices.DeleteFunc(slices.Collect(strings.Lines(string(text))), isRevoked)
	token := auth.NewOperatorToken()
	list := auth.OperatorLine(role, role, token) + "\n" + strings.Join(lines, "")
	if err := auth.WriteFile(d.file("admin.tokens"), []byte(list)); err != nil {
		return err
	}
	return auth.WriteFile(file, []byte(token+"\n"))
}

// issueIfNeeded creates a certificate that is missing, or does not cover one of the hosts. It never replaces one issued by another CA.
func (d secretsDir) issueIfNeeded(ca *auth.CA, name string, hosts []string, issue func() (auth.Pair, error)) error {
	if old := d.readRenewable(ca, name); d.has(name+".pem") && (old == nil || hasAllHosts(old, hosts)) {
		return nil
	}
	return d.issue(name, issue)
}

func (d secretsDir) issue(name string, create func() (auth.Pair, error)) error {
	file := d.file(name + ".pem")
	pair, err := create()
	if err == nil {
		err = d.replacePair(name, pair)
	}
	if err != nil {
		return fmt.Errorf("make %s: %w", file, err)
	}

	fmt.Fprintln(d.out, "made", file)
	return nil
}

func hasAllHosts(certificate *x509.Certificate, hosts []string) bool {
	return !slices.ContainsFunc(hosts, func(host string) bool { return certificate.VerifyHostname(host) != nil })
}

// readFileOrStdin returns the first maxBytes of a file, or of standard input if its name is "-".
func readFileOrStdin(file string, in io.Reader, maxBytes int64) ([]byte, error) {
	if file != standardStream {
		opened, err := os.Open(file)
		if err != nil {
			return nil, err
		}
		defer opened.Close()
		in = opened
	}
	return io.ReadAll(io.LimitReader(in, maxBytes))
}

// writeServiceFiles writes the directories of the nodes and of the monitoring.
func (d secretsDir) writeServiceFiles(isLoopback bool, publicGames []string, alerting []byte) error {
	if err := d.copyNodeSecrets(); err != nil {
		return err
	}

	settings := "auth: jwt\n"
	if len(publicGames) > 0 {
		settings += "games: [" + strings.Join(publicGames, ", ") + "]\n"
	}
	for _, key := range slices.Sorted(maps.Keys(nodeSecrets)) {
		settings += fmt.Sprintf("%s: %q\n", key, d.file("node/"+nodeSecrets[key]))
	}

	// Prometheus and Alertmanager run as another user.
	if err := d.copyInto("monitoring", "viewer.token", 0o644); err != nil {
		return err
	}
	if err := replaceIfChanged(d.file(alertmanagerFile), alerting, 0o644); err != nil {
		return err
	}

	summary := "secure: players need TLS and a token, nodes a certificate, operators a token"
	if isLoopback {
		settings = loopbackSettings
		summary = "for this machine only: without TLS and tokens"
	}

	fmt.Fprintln(d.out, "the settings are", summary)
	return replaceIfChanged(d.file("node/gamed.yaml"), []byte("# gamed init writes this file anew each time.\n"+settings), 0o644)
}

// hasNodeDir reports whether gamed init has written the directory of the nodes.
func (d secretsDir) hasNodeDir() bool {
	_, err := os.Stat(d.file("node/gamed.yaml"))
	return err == nil
}

func (d secretsDir) copyNodeSecrets() error {
	for _, name := range slices.Sorted(maps.Values(nodeSecrets)) {
		if err := d.copyInto("node", name, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func (d secretsDir) copyInto(subdir, name string, mode os.FileMode) error {
	read := os.ReadFile
	if name == nodeSecrets["auth-key-file"] {
		read = readCheckingKeys
	}

	content, err := read(d.file(name))
	if err != nil {
		return err
	}
	if err := os.MkdirAll(d.file(subdir), 0o755); err != nil {
		return err
	}
	return replaceIfChanged(d.file(subdir+"/"+name), content, mode)
}

// readCheckingKeys returns a key file without its private keys, so that a compromised node cannot issue tokens for a show's host. HS256
// keys are returned unchanged, because they are symmetric and have no public key.
func readCheckingKeys(file string) ([]byte, error) {
	keys, err := auth.ReadKeys(file)
	if err != nil {
		return nil, err
	}
	for i, k := range keys {
		keys[i] = cmp.Or(k.Public(), k)
	}
	return auth.EncodeKeys(keys)
}

// replaceIfChanged replaces a file atomically, so that a node never reads half of it.
func replaceIfChanged(file string, content []byte, mode os.FileMode) error {
	old, err := os.ReadFile(file)
	if err != nil || !bytes.Equal(old, content) {
		if err := auth.WriteFile(file, content); err != nil {
			return err
		}
	}
	return os.Chmod(file, mode)
}
