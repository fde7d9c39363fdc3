package lab_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// A host's client finds the other nodes on the lab's network, and is subject to the faults of that host.
func TestHost_NewClient(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3}, func(t *testing.T, l *lab.Lab) {
		host, urls := l.Net.Host("shop"), []string{l.Node("n1").URL()}
		if _, err := host.NewClient(client.Options{URLs: urls, HTTP: &http.Client{}}); err == nil {
			t.Error("NewClient has ignored Options.HTTP")
		}

		c := must.Get(host.NewClient(client.Options{URLs: urls}))(t)
		defer func() { must.Do(t, c.Close()) }()
		put := func() error {
			_, err := c.Bucket("default").Put(t.Context(), "k", nil, client.WriteOptions{})
			return err
		}
		for range 5 {
			must.Do(t, put())
			time.Sleep(time.Second)
		}

		l.Node("n1").Kill()
		must.Do(t, put())

		l.Net.Split([]string{"shop"}, l.Names())
		if put() == nil {
			t.Error("a put has succeeded although the client's host is cut off")
		}
	})
}
