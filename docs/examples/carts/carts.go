//go:build unix

package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"regexp"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/hengedb/henge"
)

const cartBucket = "carts"

// createCartBucket creates the bucket unless it exists. The policy merges concurrent changes to a cart, and the change
// log makes backups incremental. A cart expires as a whole, 30 days after its last change.
func createCartBucket(ctx context.Context, node *henge.Node) error {
	settings := henge.BucketSettings{Policy: henge.PolicyMerge, Changes: true, TTL: 30 * 24 * time.Hour}
	_, err := node.OpenBucket(ctx, cartBucket, settings)
	return err
}

// line is one addition to a cart. The quantity of an item is the sum of its lines.
type line struct {
	Item     string `json:"item"`
	Quantity int    `json:"quantity"`
}

// validLineID excludes the characters that have a meaning in the path of a document's field.
var validLineID = regexp.MustCompile(`^[\w-]{1,64}$`)

// cartAPI serves carts. The client chooses the ID of each line, so it can repeat any request that has failed. A real
// shop would also authenticate its users, and check carts out as "Keep a cart" in docs/recipes.md does.
type cartAPI struct {
	carts *henge.Bucket
	log   *slog.Logger
}

func newCartMux(carts *henge.Bucket, log *slog.Logger) *http.ServeMux {
	api := cartAPI{carts, log}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /carts/{user}", api.getCart)
	mux.HandleFunc("PUT /carts/{user}/{line}", api.addLine)
	mux.HandleFunc("DELETE /carts/{user}/{line}", api.removeLine)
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

func (a cartAPI) addLine(w http.ResponseWriter, r *http.Request) {
	item := r.URL.Query().Get("item")
	isValidItem := item != "" && utf8.ValidString(item) // JSON could not store other bytes unchanged
	quantity, err := strconv.Atoi(r.URL.Query().Get("quantity"))
	if !isValidItem || err != nil || quantity <= 0 {
		a.writeError(w, henge.ErrBadUpdate)
		return
	}
	a.editLine(w, r, henge.Set("lines/"+r.PathValue("line"), line{item, quantity}))
}

func (a cartAPI) removeLine(w http.ResponseWriter, r *http.Request) {
	a.editLine(w, r, henge.Drop("lines/"+r.PathValue("line")))
}

func (a cartAPI) editLine(w http.ResponseWriter, r *http.Request, edit henge.Edit) {
	if !validLineID.MatchString(r.PathValue("line")) {
		a.writeError(w, henge.ErrBadUpdate)
		return
	}

	if _, err := a.carts.Merge(r.Context(), r.PathValue("user"), edit); err != nil {
		a.writeError(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (a cartAPI) writeError(w http.ResponseWriter, err error) {
	switch {
	case henge.IsAbsent(err):
		http.Error(w, "no such cart", http.StatusNotFound)
	case errors.Is(err, henge.ErrBadKey), errors.Is(err, henge.ErrBadUpdate), errors.Is(err, henge.ErrTooLarge):
		http.Error(w, "invalid user, line, item or quantity", http.StatusBadRequest)
	case errors.Is(err, henge.ErrDocumentFull):
		http.Error(w, "the cart is full", http.StatusConflict)
	default:
		a.log.Warn("cart request failed", "error", err)
		http.Error(w, "try again", http.StatusServiceUnavailable)
	}
}
