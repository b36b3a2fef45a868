// Package config reads the settings of a node from flags, environment variables and a YAML file. The usual call:
//
//	l, err := config.Load(config.Input{File: "gamed.yaml", Env: os.Environ(), Flags: map[string][]string{"listen": {":7300"}}})
//	fmt.Println(l.Listen, l.Origin("listen")) // the value, and where it came from
//
// The struct [Config] describes every setting once. Its tags give the flag, the environment variable, the YAML key, the default and the
// help text. If a setting is given more than once, the order of precedence is flag, environment, YAML file, default. An unknown key is an
// error that suggests the nearest known one.
//
// The package opens no sockets and reads no keys. A Config is a plain value and may be copied. The package imports almost nothing of gamed,
// so every package of gamed can use it.
package config

import "time"

// Config is the whole configuration of a node. Each field has these tags:
//   - key: the flag is --key, the environment variable GAMED_KEY, the YAML key is key. A field without it is not a setting.
//   - heading: begins a section of the help, which lasts until the next heading.
//   - arg: placeholder for the value in the help text.
//   - default, doc: the default value and the help text.
//   - secret: GAMED_KEY_FILE may name a file that contains the value. Credentials are redacted in all settings.
//   - shared: all nodes of a cluster should have the same value. gamed check warns if they differ.
//   - off: the number that the word "off" stands for.
//   - port: the port that the address may leave out.
//
//nolint:lll // a tag cannot be wrapped, and has the help of its flag
type Config struct {
	Node         string        `key:"node" heading:"Cluster" arg:"NAME" doc:"name of this node, unique in the cluster (default: the host name, plus the player port if that is not 7300)"`
	Cluster      string        `key:"cluster" arg:"NAME" default:"gamed" doc:"name of the cluster; nodes of another cluster are rejected"`
	Join         []string      `key:"join" arg:"HOST:PORT,…" doc:"gossip addresses of nodes to join, or dns+NAME:PORT for all addresses of a name; may be repeated"`
	Expect       int           `key:"expect" arg:"N" default:"0" doc:"bootstrap a cluster when N empty nodes have met; N must be more than half of all nodes. Without it, a node with --join that finds no cluster bootstraps one with the first nodes it meets, never alone"`
	Zone         string        `key:"zone" arg:"NAME" doc:"nodes of one zone may fail together, so the holders of a partition and the voters are put into different ones"`
	Policy       string        `key:"policy" arg:"quorum|available" default:"quorum" doc:"what a node without a majority does: serve nothing, or keep playing in memory and reject durable calls"`
	Copies       int           `key:"copies" shared:"true" arg:"N" doc:"replicas of all state in addition to the primary, 1 to 3: the state survives the loss of that many nodes at once. 0 is automatic: 1, or 2 once three nodes keep their state in --data-dir"`
	IsIsland     bool          `key:"island" shared:"true" doc:"run as an island: a cluster that takes part in another cluster's shows (see gamed room bridge). The bank game then rejects transfers to players unknown in this cluster"`
	DrainTimeout time.Duration `key:"drain-timeout" arg:"TIME" default:"60s" doc:"how long SIGTERM waits for players to be moved"`

	Listen           string `key:"listen" heading:"Addresses" arg:"HOST:PORT" default:"127.0.0.1:7300" port:"7300" doc:"where players connect; port 0 picks a free one, and HOST:$PORT reads the environment variable PORT"`
	Mesh             string `key:"mesh" arg:"HOST:PORT" default:"127.0.0.1:7301" port:"7301" doc:"where other nodes connect"`
	Gossip           string `key:"gossip" arg:"HOST:PORT" default:"127.0.0.1:7302" port:"7302" doc:"membership, TCP and UDP; other nodes pass this address to --join"`
	Admin            string `key:"admin" arg:"HOST:PORT" default:"127.0.0.1:7303" port:"7303" doc:"console, metrics, health and API"`
	Advertise        string `key:"advertise" arg:"HOST" doc:"host at which other nodes reach --mesh and --gossip (default: the address listened on; if that is 0.0.0.0 or [::], the local address of this node's connections to other nodes)"`
	PublicMeshPort   int    `key:"advertise-mesh-port" arg:"PORT" default:"0" doc:"port at --advertise that leads to --mesh, if a NAT or docker run -p changes it (0: the port listened on)"`
	PublicGossipPort int    `key:"advertise-gossip-port" arg:"PORT" default:"0" doc:"the same for --gossip, TCP and UDP; --join of other nodes names this port"`
	AdvertisePlayers string `key:"advertise-players" arg:"HOST:PORT|URL|off" doc:"address advertised to players (default: the address listened on; with 0.0.0.0 or [::] the one of the default route). Behind a web proxy give its URL, such as wss://play.example.com/game; off advertises none"`

	DataDir string        `key:"data-dir" heading:"Storage" arg:"DIR" doc:"directory for the node's Raft log and, without a database, its entities"`
	Store   string        `key:"store" arg:"mem|files|postgres://…" default:"mem" secret:"url" doc:"where durable state is persisted; mem keeps nothing on disk"`
	Idle    time.Duration `key:"idle" shared:"true" arg:"TIME" default:"10m" doc:"how long after its last message an idle entity is evicted from memory; entities with state are evicted only with a store"`
	Restore string        `key:"restore" arg:"lazy|eager" default:"lazy" doc:"read entities from the store at their first message, or at start"`

	Games    []string `key:"games" heading:"Games" arg:"NAME,…" doc:"the games that this node serves, such as trivia,bank (default: all games in the program)"`
	Dispatch string   `key:"dispatch" arg:"sharded|single|per-player" default:"sharded" doc:"how entities get goroutines: n workers, one, or one each"`
	Workers  int      `key:"workers" arg:"N" default:"0" doc:"workers for --dispatch sharded (0: as many as CPUs)"`

	RateLimit    int           `key:"rate-limit" heading:"Limits and timeouts" shared:"true" arg:"N|off" default:"60" off:"0" doc:"frames per second that each player may send; burst is twice that"`
	AddressConns int           `key:"connections-per-address" shared:"true" arg:"N|off" default:"1000" off:"0" doc:"connections that players may have open from one IP address (IPv6: one /64); raise it when many share one, as behind a NAT or Docker's port forwarding. Loopback has no limit"`
	AddressRate  int           `key:"new-connections-per-address" shared:"true" arg:"N|off" default:"200" off:"0" doc:"connections that players may open from one IP address each second"`
	AcceptRate   int           `key:"new-connections" arg:"N" default:"0" doc:"connections that the node accepts each second; others wait in the kernel's queue. 0: 2,500 for each processor, at least 10,000"`
	Heartbeat    time.Duration `key:"heartbeat" shared:"true" arg:"TIME" default:"15s" doc:"ping a silent player after this, close after twice this"`
	SessionTTL   time.Duration `key:"session-ttl" shared:"true" arg:"TIME" default:"60s" doc:"how long a session outlives its socket"`

	Auth         string        `key:"auth" heading:"Player authentication" shared:"true" arg:"none|jwt" default:"none" doc:"how players authenticate"`
	AuthKeyFile  string        `key:"auth-key-file" arg:"FILE" doc:"keys that verify tokens, a JSON Web Key Set (see gamed token)"`
	AuthJWKSURL  string        `key:"auth-jwks-url" shared:"true" arg:"URL" doc:"where a login service publishes its keys (RS256, ES256, EdDSA), such as https://login.example.com/.well-known/jwks.json"`
	AuthIssuer   string        `key:"auth-issuer" shared:"true" arg:"TEXT" doc:"the iss that tokens of a login service must have; without it no login service is trusted"`
	AuthAudience string        `key:"auth-audience" shared:"true" arg:"TEXT" doc:"the aud that tokens of a login service must have (default: the name of the cluster)"`
	AuthAppClaim string        `key:"auth-audience-claim" shared:"true" arg:"CLAIM" doc:"accept a token without aud if this claim equals --auth-audience, such as client_id for Cognito. Set it only when all nodes know this setting"`
	AuthRoles    []string      `key:"auth-roles" shared:"true" arg:"ROLE,…" doc:"roles that a login service may grant, such as host (default: none)"`
	AuthClaims   []string      `key:"auth-claims" shared:"true" arg:"CLAIM,…" doc:"claims of a token that game code may read, such as name (default: none)"`
	Guests       bool          `key:"guests" shared:"true" doc:"POST /guest on the player port gives anybody a random name and a token. With --auth jwt a guest may send only the events that a game lists in Game.Guests"`
	GuestKeyFile string        `key:"guest-key-file" arg:"FILE" doc:"keys that sign only the tokens of guests, so that --auth-key-file needs only public keys (default: a key derived from a signing key in --auth-key-file)"`
	GuestTTL     time.Duration `key:"guest-ttl" shared:"true" arg:"TIME" default:"720h" doc:"how long a guest token is valid, unless it is renewed. With --auth jwt, the guest's state is deleted when it expires"`
	GuestRate    int           `key:"guests-per-address" shared:"true" arg:"N|off" default:"10" off:"0" doc:"new guests per second for one IP address; burst is ten times that"`
	SelfErase    bool          `key:"self-erase" shared:"true" doc:"let players erase themselves from inside the app. A player who comes back starts from scratch, and gets a game's welcome gifts again"`

	TLSCert       string   `key:"tls-cert" heading:"TLS, browsers and proxies" arg:"FILE" doc:"certificate for players' TLS"`
	TLSKey        string   `key:"tls-key" arg:"FILE" doc:"private key of --tls-cert"`
	Domain        string   `key:"domain" arg:"NAME" doc:"get and renew a certificate for this name by ACME, and agree to the authority's terms. For a single node with --data-dir; --listen then defaults to port 443 of all addresses"`
	ACMEDirectory string   `key:"acme-directory" arg:"URL" default:"https://acme-v02.api.letsencrypt.org/directory" doc:"the certificate authority for --domain"`
	WebOrigins    []string `key:"web-origins" shared:"true" arg:"URL,…|*" doc:"pages that may connect by WebSocket, such as https://play.example.com or https://*.example.com, in addition to the node's own; without it, all pages of the host that players connect to"`
	ProxyNetworks []string `key:"proxy-networks" shared:"true" arg:"CIDR,…" doc:"networks of load balancers and web proxies. They identify the client by a PROXY protocol header (version 1 or 2) or X-Forwarded-For, and need no TLS"`

	AdminTokenFile string `key:"admin-token-file" heading:"Cluster security" arg:"FILE" doc:"bearer tokens that the admin port requires, lines of ROLE NAME TOKEN (needed beyond loopback)"`
	GossipKeyFile  string `key:"gossip-key-file" arg:"FILE" doc:"gossip encryption key, or two keys during a rotation (needed beyond loopback; see gamed certs)"`
	MeshCA         string `key:"mesh-ca" arg:"FILE" doc:"CA that other nodes' certificates must come from (needed beyond loopback)"`
	MeshCert       string `key:"mesh-cert" arg:"FILE" doc:"this node's certificate"`
	MeshKey        string `key:"mesh-key" arg:"FILE" doc:"private key of --mesh-cert"`
	Insecure       bool   `key:"insecure" shared:"true" doc:"listen beyond loopback without authentication and encryption"`

	LogLevel  string `key:"log-level" heading:"Logging" arg:"LEVEL" default:"info" doc:"debug, info, warn or error; SIGHUP reloads it"`
	LogFormat string `key:"log-format" arg:"text|json" default:"text" doc:"format of the log on stderr"`

	HasTokenCheck bool // not a setting: the program verifies player tokens itself
}

// Default returns the default configuration. Node is empty; [Config.NodeName] chooses a name.
func Default() Config {
	var c Config
	for _, f := range Fields() {
		if f.Default == "" {
			continue
		}
		if err := f.parseAndSet(&c, []string{f.Default}); err != nil {
			panic("config: default of " + f.Key + ": " + err.Error()) // a mistake in the tags above
		}
	}
	return c
}
