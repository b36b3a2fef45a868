package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
)

// tokenOptions are the flags of `gamed token`.
type tokenOptions struct {
	file, cluster, role, kid, newKey, dropKey, public string
	ttl                                               time.Duration
	topics                                            []string
	maxPrize                                          int64
	hasMaxPrize                                       bool
}

func newToken(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token PLAYER",
		Short: "Create a player's token, or the keys that sign tokens",
		Long: `Prints a token (JWT) for a player of a cluster that runs with --auth jwt, signed with the first key of --auth-key-file
that can sign.

A role is valid for every topic and any prize, unless --topic and --max-prize limit it. Limit every token that you hand out: whoever
gets hold of it can do what it allows. gamed player revoke revokes a player's tokens.

With --new-key it generates a key and puts it first in the file, which is created if it does not exist. Nodes reload the file within
seconds of a change, or on SIGHUP. EdDSA keys are asymmetric: --public FILE writes the public keys for the nodes, and the private keys
stay where tokens are issued. An HS256 key is a shared secret that both signs and verifies.

To rotate keys: --new-key; give the file to all nodes; issue tokens; when the last token of the old key has expired, --drop-key KID and
give the file to all nodes again.`,
		Example: `  gamed token --new-key EdDSA --auth-key-file sign.json --public check.json
  gamed token --auth-key-file sign.json --role host --ttl 2h --topic trivia:friday --max-prize 1000 ann
  gamed serve --auth jwt --auth-key-file check.json`,
		Args: cobra.MaximumNArgs(1),
	}

	o := tokenOptions{}
	f := cmd.Flags()
	f.StringVar(&o.file, "auth-key-file", "", "JSON Web Key Set `FILE` (environment GAMED_AUTH_KEY_FILE)")
	f.StringVar(&o.cluster, "cluster", "", "`NAME` of the cluster the token is for (environment GAMED_CLUSTER; default gamed)")
	f.StringVar(&o.role, "role", "", "the bearer's `ROLE` in games, such as host; banker may deposit money")
	f.StringSliceVar(&o.topics, "topic", nil, "the token is valid only for these `TOPICS`, "+
		"such as trivia:friday or 'trivia:*' (default: all)")
	f.Int64Var(&o.maxPrize, "max-prize", 0, "the largest prize or deposit that the bearer may give, in `COINS` (default: any)")
	f.DurationVar(&o.ttl, "ttl", time.Hour, "how long the token is valid")
	f.StringVar(&o.kid, "kid", "", "`ID` of the key to sign with, or of the new key")
	f.StringVar(&o.newKey, "new-key", "", "generate a key for this `ALGORITHM`: HS256 or EdDSA")
	f.StringVar(&o.dropKey, "drop-key", "", "remove the key with this `ID` from the file")
	f.StringVar(&o.public, "public", "", "with --new-key or --drop-key: write the public keys to this `FILE`")

	_ = cmd.RegisterFlagCompletionFunc("new-key", cobra.FixedCompletions([]string{auth.HS256, auth.EdDSA}, cobra.ShellCompDirectiveNoFileComp))
	out := cmdkit.AddOutput(cmd)
	cmd.RunE = cmdkit.Action(func(_ *cobra.Command, args []string) error {
		o.file = cmp.Or(o.file, e.Getenv("GAMED_AUTH_KEY_FILE"))
		o.cluster = cmp.Or(o.cluster, e.Getenv("GAMED_CLUSTER"), config.Default().Cluster)
		o.hasMaxPrize = f.Changed("max-prize")
		if f.Changed("topic") && strings.TrimSpace(strings.Join(o.topics, "")) == "" {
			return cmdkit.UsageError(errors.New("--topic is empty: name a topic, or leave the flag out for all topics"))
		}

		switch changes := o.newKey != "" || o.dropKey != ""; {
		case o.file == "":
			return cmdkit.UsageError(errors.New("--auth-key-file FILE is missing: it holds the signing keys; " +
				"gamed token --new-key EdDSA --auth-key-file FILE creates one"))
		case changes && len(args) > 0:
			return cmdkit.UsageError(errors.New("--new-key and --drop-key change the keys and create no token: omit PLAYER"))
		case changes:
			return o.addOrDropKey(e, out)
		case len(args) == 0:
			return cmdkit.UsageError(errors.New("PLAYER is missing: name the token's player (see gamed token --help)"))
		}
		return o.mintAndPrintToken(e, out, args[0])
	})
	return cmd
}

// mintAndPrintToken creates and prints a token.
func (o *tokenOptions) mintAndPrintToken(e *Env, out *cmdkit.Output, player string) error {
	keys, err := auth.ReadKeys(o.file)
	if err != nil {
		return cmdkit.UsageError(err)
	}

	i := slices.IndexFunc(keys, func(k *auth.Key) bool { return k.CanSign() && (o.kid == "" || k.ID == o.kid) })
	if i < 0 {
		return cmdkit.UsageError(fmt.Errorf("%s has no signing key %s: a public key can only verify tokens", o.file, o.kid))
	}

	claims := auth.Claims{Player: player, Role: o.role, Topics: strings.Join(o.topics, " ")}
	if o.hasMaxPrize {
		claims.MaxPrize = &o.maxPrize
	}

	now := time.Now()
	token, err := auth.Mint(keys[i], o.cluster, claims, now, now.Add(o.ttl))
	if err != nil {
		return cmdkit.UsageError(err)
	}

	v := map[string]any{"token": token, "player": player, "role": o.role, "cluster": o.cluster, "kid": keys[i].ID,
		"expires": now.Add(o.ttl).UTC().Truncate(time.Second)}
	return out.PrintJSONOrText(e.Stdout, v, func(w io.Writer) { fmt.Fprintln(w, token) })
}

// addOrDropKey creates or removes a key.
func (o *tokenOptions) addOrDropKey(e *Env, out *cmdkit.Output) error {
	keys, err := auth.ReadOwnKeys(o.file)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return cmdkit.UsageError(err)
	}

	if o.dropKey != "" {
		before := len(keys)
		keys = slices.DeleteFunc(keys, func(k *auth.Key) bool { return k.ID == o.dropKey })
		if len(keys) == before || len(keys) == 0 {
			return cmdkit.UsageError(fmt.Errorf("%s has no key %q, or it is the only key, which --drop-key cannot remove", o.file, o.dropKey))
		}
	}

	if o.newKey != "" {
		k, err := auth.NewKey(o.newKey, o.kid)
		if err != nil {
			return cmdkit.UsageError(err)
		}
		keys = append([]*auth.Key{k}, keys...)
	}

	if err := auth.WriteKeys(o.file, keys); err != nil {
		return cmdkit.UsageError(err)
	}

	if o.public != "" {
		var public []*auth.Key
		for _, k := range keys {
			if half := k.Public(); half != nil {
				public = append(public, half)
			}
		}
		if len(public) < len(keys) {
			return cmdkit.UsageError(errors.New("--public: HS256 keys are symmetric and have no public key; give nodes the file itself"))
		}
		if err := auth.WriteKeys(o.public, public); err != nil {
			return cmdkit.UsageError(err)
		}
	}

	type row struct {
		KID   string `json:"kid"`
		Alg   string `json:"alg"`
		Signs bool   `json:"signs"`
	}

	rows := []row{}
	for _, k := range keys {
		rows = append(rows, row{KID: k.ID, Alg: k.Alg, Signs: k.CanSign()})
	}

	return out.PrintJSONOrText(e.Stdout, rows, func(w io.Writer) {
		for _, r := range rows {
			fmt.Fprintln(w, r.KID, r.Alg)
		}
	})
}
