// Package cli implements the command jepsen.
package cli
