//go:build unix && long

package main

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/lab"
)

// Both sides of a network partition change a cart, and no change is lost. The lab runs in virtual time.
func TestCarts_NetworkPartition(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		send := func(node, method, path string) string {
			t.Helper()
			mux := newCartMux(l.Node(node).Process().Bucket(cartBucket), slog.Default())
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest(method, path, http.NoBody))
			if w.Code >= http.StatusBadRequest {
				t.Fatalf("%s %s on %s: %d %s", method, path, node, w.Code, w.Body)
			}
			return w.Body.String()
		}
		if err := createCartBucket(t.Context(), l.Node("n1").Process()); err != nil {
			t.Fatal(err)
		}
		send("n1", "PUT", "/carts/alice/a?item=milk&quantity=1")
		send("n2", "DELETE", "/carts/alice/a")

		l.Net.Split([]string{"n1", "n2", "n3"}, []string{"n4", "n5"})
		time.Sleep(30 * time.Second) // for the failure detector
		if err := createCartBucket(t.Context(), l.Node("n5").Process()); err != nil {
			t.Errorf("a copy on the minority side could not restart: %v", err)
		}
		send("n1", "PUT", "/carts/alice/b?item=bread&quantity=2")
		send("n5", "PUT", "/carts/alice/c?item=honey&quantity=1")

		l.Net.Heal()
		time.Sleep(time.Minute) // for hinted handoff
		const want = `{"lines":{"b":{"item":"bread","quantity":2},"c":{"item":"honey","quantity":1}}}`
		if got := send("n3", "GET", "/carts/alice"); got != want {
			t.Errorf("the cart is %s, want %s", got, want)
		}
	})
}
