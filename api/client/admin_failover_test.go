//go:build long

package client_test

import (
	"context"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

func errorOf[T any](_ T, err error) error { return err }

// A client prefers its seed for administrative reads. Once that has died, the other members serve all but those that describe
// one node.
func TestAdmin_ReadsSurviveSeed(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		host, ctx := l.Net.Host("app"), t.Context()
		network := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
		defer network.CloseIdleConnections()
		c := must.Get(client.New(client.Options{URLs: []string{l.Node("n2").URL()}, HTTP: &http.Client{Transport: network}}))(t)
		defer func() { must.Do(t, c.Close()) }()

		must.Get(c.CreateBucket(ctx, "orders", henge.BucketChange{}))(t)
		time.Sleep(time.Second) // until the client has discovered the members
		for range 3 {
			if name := must.Get(c.View(ctx))(t).Nodes[0].Name; name != "n2" {
				t.Errorf("%s has responded in place of the seed", name)
			}
		}

		l.Node("n2").Kill()
		for name, err := range map[string]error{
			"View":             errorOf(c.View(ctx)),
			"Usage":            errorOf(c.Usage(ctx)),
			"Top":              errorOf(c.Top(ctx)),
			"Layout":           errorOf(c.Layout(ctx)),
			"Settings":         errorOf(c.Settings(ctx)),
			"Buckets":          errorOf(c.Buckets(ctx)),
			"BucketProperties": errorOf(c.BucketProperties(ctx, "orders")),
			"Indexes":          errorOf(c.Indexes(ctx, "orders")),
			"ExportTokens":     errorOf(c.ExportTokens(ctx)),
			"DropBucket":       c.DropBucket(ctx, "orders"),
		} {
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}

		for name, err := range map[string]error{"Status": errorOf(c.Status(ctx)), "Governor": errorOf(c.Governor(ctx)), "Salvage": errorOf(c.Salvage(ctx))} {
			if err == nil {
				t.Errorf("%s: another node has responded in place of the seed", name)
			}
		}
	})
}
