// Package secret (not needed by applications) derives a cluster's TLS certificates and encryption keys from one
// shared secret. Every node derives the same certificate authority and issues its own certificates in memory, so
// operators sign nothing, no private key is stored on disk, and no certificate needs manual renewal.
//
//	                   ┌─▶ certificate authority ──▶ certificates for node and client connections
//	secret ──HKDF──────┼─▶ gossip packet keys
//	(32 bytes)         └─▶ admin token key
//
// A secret file contains one secret, or two during a rotation. The first is used for signing and encryption; both are
// trusted.
//
// Nodes connect with mutual TLS 1.3, and each certificate contains its node's ID. Nodes ignore the validity period of
// each other's certificates, so that a node with a wrong clock can still rejoin. Clients check it as usual.
//
// A gossip packet is encrypted with AES-256-GCM, under a per-sender key that is derived from the salt:
//
//	┌─────┬───────────┬────────────┬────────────┬──────────┐
//	│ v=2 │ salt 16 B │ nonce 12 B │ ciphertext │ tag 16 B │
//	└─────┴───────────┴────────────┴────────────┴──────────┘
//
// An admin token has three parts, separated by dots: the text "henge-admin", its expiry in Unix seconds, and the
// hexadecimal HMAC-SHA-256 of the first two.
package secret
