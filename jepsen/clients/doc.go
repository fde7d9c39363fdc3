// Package clients tests the client libraries against real processes.
package clients
