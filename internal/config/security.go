package config

import (
	"cmp"
	"net"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// checkSecurity checks the settings for security. It refuses to listen beyond loopback without authentication, unless --insecure is set.
func checkSecurity(c *Config) error {
	if (c.TLSCert == "") != (c.TLSKey == "") {
		return settingErrorf("tls-cert", "--tls-cert and --tls-key go together: give both or neither")
	}
	if files := []string{c.MeshCA, c.MeshCert, c.MeshKey}; cmp.Or(files...) != "" && slices.Contains(files, "") {
		return settingErrorf("mesh-ca", "--mesh-ca, --mesh-cert and --mesh-key go together: give all three or none")
	}
	if err := cmp.Or(checkDomain(c), checkAuth(c)); err != nil {
		return err
	}

	for _, network := range c.ProxyNetworks {
		if _, err := netip.ParsePrefix(network); err != nil {
			return settingErrorf("proxy-networks", "%q: want a network such as 10.0.0.0/8 or fd00::/8", network)
		}
	}

	for _, origin := range c.WebOrigins {
		if u, err := url.Parse(origin); origin != "*" && (err != nil || u.Host == "" || origin != u.Scheme+"://"+u.Host) {
			return settingErrorf("web-origins", "%q: want scheme and host as browsers name them, such as https://play.example.com, or *", origin)
		}
		if _, domain, hasWildcard := strings.Cut(origin, "*"); hasWildcard && origin != "*" && !isWildcardDomain(domain) {
			return settingErrorf("web-origins", "%q: want one * that a dot follows, such as https://*.example.com", origin)
		}
	}

	if c.Insecure {
		return nil
	}
	if !IsLoopback(c.Listen) && c.Auth == "none" && !c.HasTokenCheck {
		return settingErrorf("listen", "%s can be reached from other machines and players are not authenticated: run gamed init DIR, "+
			"and add --config DIR/node/gamed.yaml. Or listen on 127.0.0.1; or, on a network that you trust, use --insecure", c.Listen)
	}
	if !IsLoopback(c.Listen) && !c.HasTLS() && len(c.ProxyNetworks) == 0 {
		return settingErrorf("listen", "%s can be reached from other machines and tokens would cross the network in the clear: "+
			"add --tls-cert and --tls-key, or --proxy-networks for a proxy that terminates TLS; or use --insecure", c.Listen)
	}

	for _, a := range []struct{ key, addr string }{{"mesh", c.Mesh}, {"gossip", c.Gossip}} {
		if !IsLoopback(a.addr) && (c.MeshCA == "" || c.GossipKeyFile == "") {
			return settingErrorf(a.key, "%s can be reached from other machines: beyond loopback nodes need --mesh-ca, --mesh-cert, "+
				"--mesh-key and --gossip-key-file; or use --insecure", a.addr)
		}
	}

	if !IsLoopback(c.Admin) && c.AdminTokenFile == "" {
		return settingErrorf("admin",
			"%s can be reached from other machines: listen on 127.0.0.1, add --admin-token-file FILE, or use --insecure", c.Admin)
	}
	return nil
}

var domainName = regexp.MustCompile(`^([a-z0-9][a-z0-9-]{0,62}\.)*[a-z][a-z0-9-]{0,62}$`)

// checkDomain checks the settings for ACME.
func checkDomain(c *Config) error {
	switch {
	case c.Domain == "":
		return nil
	case !domainName.MatchString(c.Domain):
		return CheckDomainName(c.Domain)
	case c.TLSCert != "":
		return settingErrorf("domain", "gets a certificate automatically: omit either it or --tls-cert")
	case len(c.Join) > 0 || c.Expect > 1:
		return settingErrorf("domain", "is for a single node: give a cluster --tls-cert, or terminate TLS at its load balancer")
	case c.DataDir == "":
		return settingErrorf("domain", "needs --data-dir DIR to store the certificate: an authority issues only a few each week")
	}
	return CheckACMEDirectory(c.ACMEDirectory)
}

// CheckDomainName returns an [*Error] unless the text is a valid value of --domain.
func CheckDomainName(name string) error {
	if !domainName.MatchString(name) {
		return settingErrorf("domain", "%q: want a name in lower case such as play.example.com, without https:// and without a port", name)
	}
	return nil
}

// CheckACMEDirectory returns an [*Error] unless the text is a valid value of --acme-directory.
func CheckACMEDirectory(url string) error {
	if !strings.HasPrefix(url, "https://") {
		return settingErrorf("acme-directory", "%q: want the https:// address of an ACME directory", url)
	}
	return nil
}

// HasTLS reports whether the player port speaks TLS.
func (c *Config) HasTLS() bool { return c.TLSCert != "" || c.Domain != "" }

// checkAuth checks the settings for players' tokens.
func checkAuth(c *Config) error {
	if c.AuthAppClaim != "" && (c.AuthAudience == "" || c.AuthIssuer == "") {
		return settingErrorf("auth-audience-claim", "needs --auth-issuer, and --auth-audience with your app's id at the login service")
	}

	if c.Auth == "none" {
		if c.Guests && c.HasTokenCheck { // without a key, anybody could forge guest tokens
			return settingErrorf("guests", "needs a key in a program that checks tokens: add --auth jwt and --auth-key-file FILE")
		}
		for _, s := range []struct{ key, value string }{
			{"auth-key-file", c.AuthKeyFile}, {"auth-jwks-url", c.AuthJWKSURL}, {"auth-issuer", c.AuthIssuer}, {"auth-audience", c.AuthAudience},
			{"auth-roles", strings.Join(c.AuthRoles, ",")}, {"auth-claims", strings.Join(c.AuthClaims, ",")}, {"guest-key-file", c.GuestKeyFile},
		} {
			if s.value != "" {
				return settingErrorf(s.key, "has no effect with --auth none: add --auth jwt or leave it out")
			}
		}
		return nil
	}

	switch {
	case c.AuthKeyFile == "" && c.GuestKeyFile == "" && c.Guests:
		return settingErrorf("guests", "needs a key that signs their tokens: add --guest-key-file FILE, "+
			"which gamed token --new-key creates")
	case c.AuthKeyFile == "" && c.AuthJWKSURL == "":
		return settingErrorf("auth", "jwt needs --auth-key-file FILE or --auth-jwks-url URL")
	case c.AuthIssuer == "" && len(c.AuthRoles) > 0:
		return settingErrorf("auth-roles", "is for the tokens of a login service: add --auth-issuer or leave it out")
	case c.AuthJWKSURL == "":
		return nil
	}

	u, err := url.Parse(c.AuthJWKSURL)
	if err != nil || u.Hostname() == "" || u.User != nil {
		return settingErrorf("auth-jwks-url", "want a URL without a password, such as https://login.example.com/.well-known/jwks.json")
	}

	mayBePlain := c.Insecure || IsLoopback(net.JoinHostPort(u.Hostname(), "0"))
	if isSafe := u.Scheme == "https" || u.Scheme == "http" && mayBePlain; !isSafe {
		return settingErrorf("auth-jwks-url", "%q: whoever changes these keys in transit can log in as anybody: use https, "+
			"or use --insecure",
			c.AuthJWKSURL)
	}

	if c.AuthIssuer == "" { // a service may sign the tokens of all its customers with the same keys
		return settingErrorf("auth-jwks-url", "needs --auth-issuer: give the iss that the service writes into your players' tokens")
	}
	return nil
}

// HasAuthentication reports whether players must authenticate.
func (c *Config) HasAuthentication() bool { return c.Auth != "none" || c.HasTokenCheck }

// isWildcardDomain checks what follows the * of an origin. Without the dot, anybody could register a name that matches.
func isWildcardDomain(domain string) bool {
	return strings.HasPrefix(domain, ".") && !strings.Contains(domain, "*")
}
