// Package clients is the conformance suite of the Go, Python and JavaScript clients, and of Python's henge.aio. It runs
// the same tests with each of them against real processes, and checks their histories under faults with package model.
// It also tests a Go client that it generates from the OpenAPI document.
//
// To add a client, write a driver like those in testdata, and list it in scriptLanguages. A driver reads one command
// per line, runs the commands concurrently, and prints one result per line; driver_test.go defines both.
//
// The suite belongs to the full test level, so it needs HENGE_LONG=1 and the build tag "long".
// A language whose interpreter is missing is skipped. These environment variables apply:
//
//	HENGE_CLIENTS  test the packages that .ci/clients has installed in this directory, and skip no language
//	HENGE_BINARY   run the nodes from this binary, such as that of the previous release
package clients
