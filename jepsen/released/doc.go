// Package released (not needed by applications) tests compatibility with the released versions of Henge. Programs
// and scripts that follow the last release's manual must keep working, and the data of all must remain readable.
//
//	version  commit   format level
//	0.1.0    03579e3  1
//	0.2.0    d7f694b  2
//	0.3.0    0d846a8  2
//	0.4.0    61ea22a6 3
//	0.5.0    667c29c4 4
//	0.6.0    7b6e24d0 5
//	0.7.0    9ee7898e 6
//	0.8.0    22d1e706 7
//	0.9.0    8be013c5 8
//	0.10.0   ef145f12 9
//	0.11.0   3b09819a 9
//	0.12.0   130b4a31 9
//	0.13.0   64d4dd44 10
//	0.14.0   10dbd868 11
//
// # Interfaces
//
// Each list has one line for everything that a script, a client or a dashboard can depend on. A line
// is removed only with an upgrade step in the changelog. The package that implements an interface enumerates it in a test and calls
// [Check]:
//
//	lists/commands.txt      commands and flags, with types and defaults
//	lists/command_json.txt  fields of the JSON that commands print
//	lists/http.txt          routes, parameters, status codes and response headers
//	lists/http_json.txt     fields of request and response bodies, with types
//	lists/metrics.txt       metrics, with types and labels
//
// The Go API is checked by .ci/apidiff instead.
//
// # Stored data
//
// For each release, testdata has the data directories of a four-node cluster that the release wrote
// (VERSION.tar.gz), and the results that its clients read (VERSION.json.gz). Each cluster was
// stopped in the middle of a rebalance, with node n3 down and hints pending for it. The secret and
// the tokens in these files belong to those test clusters only. From 0.3.0 on, the archive also has
// a backup, in the directory "saved".
//
// # Adding a release
//
// Run the tests that call [Check] with the flag -release, which extends the lists. Then add the
// release's data to testdata and to the table in data_test.go, and update the commit in .ci/apidiff.
//
//	go test ./api ./cmd/henge ./internal/node/integration -run TestReleased_ -release
package released
