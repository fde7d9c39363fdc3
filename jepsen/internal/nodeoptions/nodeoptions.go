// Package nodeoptions lets Henge's own tests change the options with which a lab node starts, without adding to the stable
// API of package lab.
package nodeoptions

import (
	"context"

	"github.com/hengedb/henge"
)

type editKey struct{}

// WithEdit returns a context with which lab.Node.Start passes the options of its process to edit.
func WithEdit(ctx context.Context, edit func(*henge.Options)) context.Context {
	return context.WithValue(ctx, editKey{}, edit)
}

// Apply calls the function of WithEdit, if ctx has one.
func Apply(ctx context.Context, o *henge.Options) {
	if edit, ok := ctx.Value(editKey{}).(func(*henge.Options)); ok {
		edit(o)
	}
}
