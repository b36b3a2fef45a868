// Package limit provides the rate limiter of the server and the Go client, and limits the connections of unauthenticated clients.
//
//   - [Bucket] is a token bucket of eight bytes, for hot paths and for code that has its own clock. Many buckets share one [Rate].
//   - [Limiter] is a Bucket with a lock and the system clock.
//   - [Slots] bounds the connections of a port.
//   - [Turns] bounds the requests that one address has in progress.
//   - [Limit] describes a limit to operators.
package limit
