// Package admin is the HTTP port for operators: health checks, metrics, profiles, the JSON API under /api/v1 and the console. The usual
// sequence of calls:
//
//	s, err := admin.New(admin.Options{Addr: "127.0.0.1:7303", Source: source, // binds the port
//		Gatherer: registry, Registerer: registry, Log: log})
//	err = s.Run(ctx) // serves until ctx ends
//
// The package knows neither clusters nor games. It declares each operation once, as a [Spec], and is given a [Handler] for it.
// Players do not depend on it: if the admin port fails, the node still serves them.
//
// # Access
//
// The rules are checked in this order:
//   - If the port is bound to loopback or there are no tokens, the Host header must be an IP address or a
//     name without dots. Otherwise a web page could reach the port through a DNS name of its own (DNS rebinding).
//   - Cross-origin changes (POST) are rejected (Origin, Sec-Fetch-Site).
//   - /livez, /readyz and the console's static files are public.
//   - If no tokens are configured, everything else is open too. Beyond loopback the node starts like that only with --insecure.
//   - With tokens, every other request needs one. On loopback, only changes and profiles do, but a wrong token is rejected there too.
//
// Each token has a [Role]: a viewer reads, an operator also makes changes, an admin also takes profiles. Every change is logged with the
// name of the token's holder. Rejected changes are logged too, at a bounded rate.
//
// Every response has a deadline, and the number of event streams is bounded. [Server.Run] returns when all handlers have returned.
package admin
