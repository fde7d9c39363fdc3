package redis

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/feature/update"
)

// BenchmarkHash evaluates batches of commands on a stored hash of 5,000 fields.
func BenchmarkHash(b *testing.B) {
	server := New(Options{})
	evaluate := func(b *testing.B, state *update.State, command string) {
		if reply := server.Evaluate(b.Context(), state, encodeRESP(bytes.Split([]byte(command), []byte("|")))); reply[0] == '-' {
			b.Fatalf("%s", reply)
		}
	}
	var pairs strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&pairs, "|field%d|1", i)
	}
	stored := &update.State{Key: "h", MaxValue: maxHashBytes}
	evaluate(b, stored, "HSET|h"+pairs.String())

	for _, batch := range []struct {
		name, command string
		size          int
	}{
		{"HGET", "HGET|h|field7", 1},
		{"HGETALL", "HGETALL|h", 1},
		{"HINCRBY", "HINCRBY|h|field7|1", 1},
		{"50 HINCRBY", "HINCRBY|h|field7|1", 50},
	} {
		b.Run(batch.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				state := &update.State{Key: "h", MaxValue: maxHashBytes, Value: stored.Value}
				for range batch.size {
					evaluate(b, state, batch.command)
				}
			}
		})
	}
}
