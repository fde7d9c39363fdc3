// Package api (not needed by applications) implements a node's HTTP server: key operations, cluster status and
// administration.
//
//	/v1/buckets                          GET     properties of all buckets
//	/v1/buckets/{bucket}                 GET PUT DELETE
//	/v1/buckets/{bucket}/keys/{key}      GET PUT PATCH DELETE
//	/v1/buckets/{bucket}/keys            GET     listing, one JSON record per line; DELETE removes a range
//	/v1/buckets/{bucket}/batch           POST    many key operations in one request
//	/v1/buckets/{bucket}/changes         GET     change feed
//	/v1/buckets/{bucket}/locks/{key}     POST PUT DELETE
//	/v1/buckets/{bucket}/explain/{key}   GET     replicas and versions of a key
//	/v1/buckets/{bucket}/claims          GET     whether the bucket has the claims of unique values
//	/v1/tokens                           GET     client tokens
//	/v1/tokens/{name}                    PUT DELETE
//	/v1/token-records                    GET POST exports and imports tokens
//	/v1/cluster                          GET     members, health, hints
//	/v1/cluster/view                     GET     status of every member, and a verdict
//	/v1/cluster/usage                    GET     keys, bytes, requests and errors of each bucket
//	/v1/cluster/history                  GET     traffic of the last hour, and events
//	/v1/cluster/top                      GET     busiest keys and clients
//	/v1/cluster/settings                 GET PUT
//	/v1/cluster/layout                   GET     replicas of each partition
//	/v1/cluster/layout/stage             POST DELETE
//	/v1/cluster/layout/plan              GET     effect of the staged steps
//	/v1/cluster/layout/apply             POST    also pause, resume, revert, amend, force
//	/v1/cluster/backup                   POST    records a complete backup
//	/v1/cluster/upgrade/finalize         POST    raises the format level
//	/v1/cluster/verify                   POST    compares the replicas of a partition
//	/v1/node/governor                    GET PUT throttling of background work
//	/v1/node/livez                       GET     ping
//	/v1/node/salvage                     GET     quarantined data; POST to paths below it
//	/livez /readyz /joinedz              GET     probes
//	/metrics /openapi.yaml               GET     and /debug/pprof/ if enabled
//
// HEAD works wherever GET does. The full route table is in routes.go, with the right that each route requires; package
// access checks those rights.
//
// The API is specified by openapi.yaml, against which the tests validate responses. A value is sent as the raw body,
// with its metadata in headers. Errors are problem documents (package problem).
//
// # Transports
//
// Requests reach the same handlers in three ways, which [PortServer] selects per connection:
//   - net/http serves the general case: admin routes, streams, large or chunked bodies, and anything unusual or
//     invalid.
//   - The fast path (package quick) parses small, simple key requests itself. It serves 15% more requests than
//     net/http, and works with any HTTP/1.1 client.
//   - Frames (wire.Frame, also served by package quick) multiplex the Go client's requests over one connection. They
//     carry binary calls (wire.Call), which frames.go converts for the checks that all transports share.
//
// None of the three can replace another, and each adds code to maintain, so do not add a fourth.
//
// # Keys in paths
//
// A key is everything after "keys/", percent-decoded once. The server never cleans paths, so two slashes remain two
// slashes. It rejects the path segments "." and "..", because clients and proxies remove them and would then address a
// different key. A key that contains them can be sent with escaped slashes, as in "a%2F..%2Fb". If a client repeats
// the key in the Henge-Key header, the server rejects a path that names a different key.
package api
