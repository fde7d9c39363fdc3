// Package access (not needed by applications) authorizes requests. It checks a request's token against the
// right that the route requires on the requested bucket.
//
// The cluster state contains the hash and the rights of every token, so each node authorizes requests locally, even
// during a network partition. A partitioned node accepts a revoked token until the revocation reaches it.
//
//	Authorization: Bearer henge_<32 random bytes as base64url>
//	                      └─ SHA-256 ─▶ token ─▶ {"bucket":"carts","can":["read","write"]}, until it expires
//
// The token can also be the password of Basic authentication, because many programs support no other scheme.
//
// If the "anonymous" setting allows a request, its token is not examined. Authorization therefore costs nothing in an
// unrestricted cluster, and an invalid token has the same rights as no token.
package access
