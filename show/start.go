package show

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/client"
	"gamed/internal/auth"
	"gamed/internal/base/address"
	"gamed/internal/base/logging"
	"gamed/internal/base/wait"
	"gamed/internal/cli"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/node"
	"gamed/protocol"
)

// showTarget is where the commands start and export find a show: on the node of "gamed show start", or with --addr on a cluster.
type showTarget struct {
	cmd           *cobra.Command
	login         *cli.Login
	name, dataDir string
	isOwnNode     bool     // dialAsHost has used the key in dataDir
	code          string   // the entry code of the open show; openShow sets it
	siteURL       string   // under which players reach the pages
	proxyNetworks []string // the trusted proxies of the node that this command runs

	mayReplace bool                                            // --replace
	confirm    func(ctx context.Context, question string) bool // false without a terminal
}

const (
	showCluster  = "show"
	defaultShow  = "show" // the show that the pages use when their URL names none
	pageHost     = "host" // the player of the host's page, on a node of this machine
	hostTokenTTL = 7 * 24 * time.Hour
)

func addShowTargetFlags(cmd *cobra.Command) *showTarget {
	target := &showTarget{cmd: cmd, login: cli.AddLogin(cmd, "as", "host")}
	cmd.Flags().StringVar(&target.name, "name", defaultShow,
		"`NAME` of the show; its topic is trivia:NAME. For a large audience, a suffix as in friday..8 spreads the players over 8 branches")
	cmd.Flags().StringVar(&target.dataDir, "data-dir", "gamed-show", "`DIR` with the key and the state of a show on this machine")
	return target
}

func (t *showTarget) showTopic() string { return "trivia:" + t.name }

func (t *showTarget) keyFilePath() string { return filepath.Join(t.dataDir, "keys.json") }

// mintHostToken makes a token of the role host for the node on this machine.
func (t *showTarget) mintHostToken(player string) (string, error) {
	keys, err := auth.ReadOwnKeys(t.keyFilePath())
	if err != nil {
		return "", err
	}
	claims := auth.Claims{Player: player, Role: "host", Topics: t.showTopic()}
	return auth.Mint(keys[0], showCluster, claims, time.Now(), time.Now().Add(hostTokenTTL))
}

// dialAsHost logs in as a host. With the key of a node on this machine, it logs in as a different player than the host's page does, because
// a second login of that player would replace the page's session.
func (t *showTarget) dialAsHost(ctx context.Context) (*client.Client, client.Options, error) {
	opt, err := t.login.Options()
	if err != nil {
		return nil, opt, err
	}

	isOwn := !t.cmd.Flags().Changed("addr") || t.cmd.Flags().Changed("data-dir")
	if token, err := t.mintHostToken("host-terminal"); err == nil && isOwn && t.login.Token() == "" {
		opt.Name = ""
		opt.Token = token
		opt.Dialer = t.dialOwnNode
		t.isOwnNode = true
	}

	c, err := client.Dial(ctx, t.login.Addrs, opt)
	if err != nil {
		return nil, opt, cli.LoginError(t.login.Addrs, err)
	}
	return c, opt, nil
}

func newShowStart(e *cli.Env, opt Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "start [FILE]",
		Short: "Host a show: prints a QR code for the players and a link for you",
		Long: `Opens a show with the questions of FILE, and serves three pages: for the players' phones, for a big screen, and for the host.
You lead the show on the host's page. Without FILE you upload or write the questions there. Players need no account.

FILE is CSV or XLSX with the columns of Kahoot or Quizizz, GIFT, Aiken, JSON of Open Trivia DB, or the JSON of "gamed show run".
Questions that had to be skipped or changed are listed on standard error, with their lines. The shortest file is:

  Question,Answer 1,Answer 2,Answer 3,Answer 4,Time limit,Correct answer
  Which is the largest ocean?,Atlantic,Pacific,Indian,Arctic,20,2

Without --addr this starts a node for your local network, without TLS, and runs until Ctrl-C. After a crash the same command continues the
show. With --addr it opens the show on that cluster, whose nodes serve the pages, and ends. The cluster needs --guests.

If you run the command again, it keeps a show that is still in its lobby, with its join code and the edits from the browser.
If FILE or the flags have changed, it asks before it replaces the show.
It saves the questions and results of a replaced show in the current directory.

With --domain the node serves the internet on port 443. It gets a certificate from Let's Encrypt, whose terms you accept by that.

Flags after -- go to the node on this machine: see "gamed serve --help".`,
		Example: `  gamed show start
  gamed show start questions.csv
  gamed show start bank.csv --draw 15 --logo logo.png --color '#0a7d55'
  gamed show start --domain quiz.example.com
  gamed show start questions.xlsx --kind elimination --lives 1 --prize 1000 --pause 5s
  gamed show start questions.csv --entry code   # only for those who get the link or its code from you
  gamed show start questions.csv --url https://quiz.example.com:7300 -- --tls-cert quiz.pem --tls-key quiz.key
  gamed show start questions.csv --name friday --addr play.example.com:443 --tls --token-file host.token`,
		Args: checkShowStartArgs,
	}

	target := addShowTargetFlags(cmd)
	readShow := addShowFlags(cmd, e, true)
	listen := cmd.Flags().String("listen", "0.0.0.0:7300", "`HOST:PORT` of the node on this machine")
	site := cmd.Flags().String("url", "", "`URL` at which players reach the node, such as https://play.example.com (default: its address)")
	domain := cmd.Flags().String("domain", "", "this machine's `NAME` on the internet: serves port 443, "+
		"and gets a certificate automatically")
	cmd.Flags().BoolVar(&target.mayReplace, "replace", false,
		"do not ask before replacing a show that is in its lobby, or whose results are incomplete")
	target.confirm = func(ctx context.Context, question string) bool {
		return logging.IsTerminal(e.Stdin) && cmdkit.AskForYes(ctx, &e.Process, question)
	}
	cmd.MarkFlagsMutuallyExclusive("addr", "domain")
	cmd.MarkFlagsMutuallyExclusive("addr", "listen")

	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		files, nodeFlags := splitArgsAtDash(cmd, args)
		show, err := readShow(cmp.Or(files...))
		if err != nil {
			return err
		} else if !protocol.ValidTopic(target.showTopic()) || target.name == "" {
			return cmdkit.UsageError(fmt.Errorf("--name %q: want a name of A-Z a-z 0-9 _ . - such as friday", target.name))
		} else if *site != "" && originOf(*site) == "" {
			return cmdkit.UsageError(fmt.Errorf("--url %q: want an address such as https://play.example.com or https://example.com/quiz", *site))
		}

		if cmd.Flags().Changed("addr") {
			return target.openShowOnCluster(ctx, e.Stdout, show, *site)
		}
		if *domain != "" && !cmd.Flags().Changed("listen") {
			*listen = "0.0.0.0:443"
		}
		return target.runLocalNode(ctx, e, show, localNode{options: opt, listenAddr: *listen, domain: *domain, siteURL: *site, flags: nodeFlags})
	})
	return cmd
}

// checkShowStartArgs allows the flags of a node after "--", if the command starts one.
func checkShowStartArgs(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() >= 0 && cmd.Flags().Changed("addr") {
		return cmdkit.UsageError(errors.New("with --addr no node is started, so flags after -- are not allowed: give " +
			"those to the cluster's nodes"))
	}
	if files, _ := splitArgsAtDash(cmd, args); len(files) > 0 {
		return cmdkit.ArgsFromUsage(cmd, files)
	}
	return nil
}

func splitArgsAtDash(cmd *cobra.Command, args []string) (files, nodeFlags []string) {
	if dash := cmd.ArgsLenAtDash(); dash >= 0 {
		return args[:dash], args[dash:]
	}
	return args, nil
}

func (t *showTarget) openShowOnCluster(ctx context.Context, out io.Writer, show loadedShow, siteURL string) error {
	c, login, err := t.dialAsHost(ctx)
	if err != nil {
		return err
	}
	defer c.Close()

	first, _ := address.Parse(t.login.Addrs[0], login.TLS != nil) // the login has checked it
	t.siteURL = cmp.Or(siteURL, first.SiteURL())
	if err := t.openShow(ctx, c, out, show); err != nil {
		return err
	}
	return t.printPageLinks(out, cmp.Or(login.Token, t.login.Token()))
}

// runLocalNode runs the show on a node of its own until ctx ends.
func (t *showTarget) runLocalNode(ctx context.Context, e *cli.Env, show loadedShow, local localNode) error {
	if err := t.ensureKeyFile(); err != nil {
		return fmt.Errorf("make a key in --data-dir: %w", err)
	}

	program := t.buildLocalProgram(e.Program, local.options)
	settings, err := t.buildNodeSettings(program, local)
	if err != nil {
		return cmdkit.UsageError(err)
	}

	auditFile, err := os.OpenFile(filepath.Join(t.dataDir, "audit.log"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer auditFile.Close()
	audit := logging.NewWriter(auditFile)
	defer audit.Close(time.Second)

	options := program.NodeOptions(settings, cli.NewLogger(e.Stderr, settings.LogFormat, cli.ParseLogLevel(settings.LogLevel)))
	options.AuditLog = cli.NewLogger(audit, "text", nil)
	n, err := node.New(options)
	if err != nil {
		return err
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()

	if settings.Domain != "" {
		fmt.Fprintf(e.Stderr, "The links follow when the node has a certificate for %s.\n", settings.Domain)
	}

	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx); stop() }()
	for isReady := false; !isReady; isReady, _ = n.Ready() {
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return <-ended
		}
	}

	t.login.Addrs = []string{reachableAddr(n.Addrs().Players)}
	t.proxyNetworks = settings.ProxyNetworks
	t.siteURL = cmp.Or(local.siteURL, siteURLOf(settings, n.Addrs().Players))
	if err = t.openShowOnLocalNode(ctx, e.Stdout, show, n.Addrs()); err != nil {
		stop()
	}
	return errors.Join(err, <-ended)
}

func (t *showTarget) ensureKeyFile() error {
	if _, err := os.Stat(t.keyFilePath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	key, err := auth.NewKey(auth.HS256, "")
	if err = errors.Join(err, os.MkdirAll(t.dataDir, 0o700)); err != nil {
		return err
	}
	return auth.WriteKeys(t.keyFilePath(), []*auth.Key{key})
}

func (t *showTarget) openShowOnLocalNode(ctx context.Context, out io.Writer, show loadedShow, addrs node.Addrs) error {
	c, _, err := t.dialAsHost(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	if err := t.openShow(ctx, c, out, show); errors.Is(err, errNotReplaced) { // keep running: the old show's players need the node
		fmt.Fprintf(out, "Warning: %v.\n", err)
	} else if err != nil {
		return err
	}

	token, err := t.mintHostToken(pageHost)
	if err = errors.Join(err, t.printPageLinks(out, token)); err == nil {
		fmt.Fprintf(out, "The console is at http://%s. Ctrl-C stops the node; %s keeps the show.\n", addrs.Admin, t.dataDir)
		fmt.Fprintf(out, "If the host's link leaks: gamed player revoke %s --admin %s, and start this command again.\n", pageHost, addrs.Admin)
	}
	return err
}

// printPageLinks prints the addresses of the pages for the players, the big screen and the host.
func (t *showTarget) printPageLinks(out io.Writer, hostToken string) error {
	pages := strings.TrimSuffix(t.siteURL, "/") + "/trivia/"
	query := url.Values{}
	if t.name != defaultShow {
		query.Set("show", t.name)
	}
	link := func(page string) string { return strings.TrimSuffix(pages+page+"?"+query.Encode(), "?") }
	hostLink := strings.TrimSuffix(link("host.html")+"#"+hostToken, "#")

	if t.code != "" {
		query.Set("code", t.code)
	}
	if err := printQRCode(out, link("")); err != nil {
		return err
	}

	if t.code != "" {
		fmt.Fprintf(out, "  Code        %s\n", t.code)
	}
	fmt.Fprintf(out, "  Players     %s\n  Big screen  %s\n  Host        %s\n\n", link(""), link("screen.html"), hostLink)
	fmt.Fprintln(out, "Keep the host's link secret: it shows the correct answers and controls the show.")
	if !strings.HasPrefix(t.siteURL, "https:") {
		fmt.Fprintln(out, "This is without TLS: others on the same network can read the traffic, and could steal the host's link.")
	}
	return nil
}
