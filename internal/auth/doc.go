// Package auth issues and verifies the tokens that authenticate players. It also manages the keys, certificates and operator tokens of the
// other ports. Player tokens are JWTs, signed with HS256 or EdDSA, or by a login service with RS256 or ES256. The usual sequence of calls:
//
//	k, err := auth.NewKey("EdDSA", "2026-05")                                       // once
//	err = auth.WriteKeys("keys.json", []*auth.Key{k})
//	token, err := auth.Mint(k, "prod", auth.Claims{Player: "ann"}, now, now.Add(ttl)) // for each login
//	r, err := auth.LoadKeyring(auth.Trust{Cluster: "prod", KeyFile: "keys.json"})   // on each node
//	claims, code, err := r.Check(token)
//
// The key file is a JSON Web Key Set (RFC 7517, RFC 8037). Each key has a kid. [Keyring.Check] accepts a token when all of these hold:
//   - The key with the token's kid signed it, with the algorithm of that key. The token cannot choose the algorithm. If the file has only
//     one key, the token needs no kid.
//   - aud is the name of the cluster. A login service's token has Trust.Audience and Trust.Issuer instead.
//   - sub is not empty. [PlayerOf] derives the name of a login service's player from it.
//   - If a key for guests signed it, it names a guest and has the role guest.
//   - gamed_topics and gamed_max_prize, its scope, are missing or well-formed.
//   - exp is in the future. Clocks may differ by [Skew].
//   - role is missing or a single word. In a login service's token, a role that is not in Trust.Roles counts as none.
//
// To rotate a key, add the new key to the file on all nodes, then sign new tokens with it. Remove the old key when its last token has
// expired. [Keyring.Reload] reloads the file. If the file is invalid, the old keys stay in use. [Keyring.PollServiceKeys] fetches the keys
// of a login service.
//
// A [Keyring] is safe for concurrent use, and [Keyring.Check] does no I/O. Errors never contain a part of a key or token, so they can be
// logged and sent to clients.
package auth
