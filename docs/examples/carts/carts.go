//go:build unix

package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/hengedb/henge"
)

const cartBucket = "carts"

// createCartBucket creates the bucket unless it exists. The policy merges concurrent changes to a cart, and the change
// log makes backups incremental. A cart expires as a whole, 30 days after its last change.
func createCartBucket(ctx context.Context, node *henge.Node) error {
	settings := henge.BucketSettings{Policy: henge.PolicyMerge, Changes: true, TTL: 30 * 24 * time.Hour, TTLScope: henge.TTLScopeDocument}
	_, err := node.CreateBucket(ctx, cartBucket, settings.Change())
	return err
}

// cartAPI serves carts. A cart is a set of items, so a client can repeat any request that has failed. A real shop would
// also authenticate its users.
type cartAPI struct {
	carts *henge.Bucket
	log   *slog.Logger
}

func newCartMux(carts *henge.Bucket, log *slog.Logger) *http.ServeMux {
	api := cartAPI{carts, log}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /carts/{user}", api.getCart)
	mux.HandleFunc("PUT /carts/{user}/{item}", api.editCart(henge.Add))
	mux.HandleFunc("DELETE /carts/{user}/{item}", api.editCart(henge.Remove))
	return mux
}

func (a cartAPI) getCart(w http.ResponseWriter, r *http.Request) {
	cart, err := a.carts.Get(r.Context(), r.PathValue("user"), henge.ReadOptions{})
	if err != nil {
		a.writeError(w, err)
		return
	}

	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(cart.Latest()) // fails only if the client is gone
}

func (a cartAPI) editCart(edit func(path string, members ...any) henge.Edit) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		item := r.PathValue("item")
		if !utf8.ValidString(item) { // JSON could not store it unchanged
			a.writeError(w, henge.ErrBadUpdate)
			return
		}

		if _, err := a.carts.Merge(r.Context(), r.PathValue("user"), edit("items", item)); err != nil {
			a.writeError(w, err)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	}
}

func (a cartAPI) writeError(w http.ResponseWriter, err error) {
	switch {
	case henge.IsAbsent(err):
		http.Error(w, "no such cart", http.StatusNotFound)
	case errors.Is(err, henge.ErrBadKey), errors.Is(err, henge.ErrBadUpdate), errors.Is(err, henge.ErrTooLarge):
		http.Error(w, "invalid user or item", http.StatusBadRequest)
	case errors.Is(err, henge.ErrDocumentFull):
		http.Error(w, "the cart is full", http.StatusConflict)
	default:
		a.log.Warn("cart request failed", "error", err)
		http.Error(w, "try again", http.StatusServiceUnavailable)
	}
}
