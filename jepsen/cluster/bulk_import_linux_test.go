//go:build long

package cluster

import (
	"bytes"
	"fmt"
	"testing"
)

// importSender runs henge import, unthrottled because the nodes would take the preceding path for an application.
func importSender(b *testing.B, c *Cluster) func([]string) error {
	b.Helper()
	return func(keys []string) error {
		var input bytes.Buffer
		for _, key := range keys {
			fmt.Fprintf(&input, `{"key":%q,"value":%q}`+"\n", key, bulkValue)
		}

		cmd := c.Command(b.Context(), "import", "--bucket", "redis", "--format", "export", "--no-throttle")
		cmd.Stdin = &input
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("henge import: %w: %s", err, out)
		}
		return nil
	}
}
