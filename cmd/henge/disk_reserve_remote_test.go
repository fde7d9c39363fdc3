package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/diskreserve"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// An export or a backup keeps the reserve unless both its URL and all members are known to be on other machines.
func TestDiskReserve_OnlyBesideNode(t *testing.T) {
	s := startNode(t)
	var text strings.Builder
	for text.Len() < 1<<19 {
		text.WriteString(rand.Text()) // so that a backup cannot compress it much
	}
	for i := range 5 {
		s.run(exit.OK, "put", fmt.Sprint("row", i), text.String())
	}

	// The addresses are only compared with those of this machine. An empty one stands for a failed lookup.
	const here, elsewhere = "127.0.0.1", "203.0.113.9"
	for _, c := range []struct {
		url, member string
		want        error
	}{
		{elsewhere, elsewhere, nil},
		{here, elsewhere, diskreserve.ErrFull},
		{elsewhere, here, diskreserve.ErrFull},
		{elsewhere, "", diskreserve.ErrFull},
	} {
		for _, args := range [][]string{{"export", "--out"}, {"backup"}} {
			answers := []string{c.url, c.member}
			a := &app{std: stdio{out: io.Discard, err: io.Discard}, environ: []string{"HENGE_URL=" + s.url}, disks: fixedDisk{total: 1 << 30}}
			a.lookup = func(context.Context, string) ([]string, error) {
				ip := answers[0]
				answers = answers[1:]
				if ip == "" {
					return nil, errors.New("no such host")
				}
				return []string{ip}, nil
			}

			root := a.rootCommand()
			root.SetArgs(append(args, filepath.Join(t.TempDir(), "out")))
			if err := root.ExecuteContext(context.WithValue(t.Context(), appKey{}, a)); !errors.Is(err, c.want) {
				t.Errorf("%s with the URL at %q and the member at %q: got %v, want %v", args[0], c.url, c.member, err, c.want)
			}
		}
	}
}
