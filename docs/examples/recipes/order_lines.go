package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
)

// ErrIncomplete means that an order was restored from a backup that lacks some of its lines.
var ErrIncomplete = errors.New("incomplete order")

// OrderHeader names the lines of an order.
type OrderHeader struct {
	LinePrefix string
	LineCount  int
}

// LargeOrders stores orders whose lines, of type L, do not fit into one value. Both buckets must be linearizable.
type LargeOrders[L any] struct {
	Headers kv.JSON[OrderHeader]
	Lines   kv.JSON[L]
}

// Save creates an order if etag is empty, and otherwise replaces the version that Read has returned with that ETag.
func (o LargeOrders[L]) Save(ctx context.Context, order, etag string, lines []L) error {
	// Each attempt has a prefix of its own, so it cannot change the lines of one that has succeeded.
	header := OrderHeader{LinePrefix: kv.KeyString(order) + kv.KeyString(rand.Text()), LineCount: len(lines)}
	for i, line := range lines {
		if _, err := o.Lines.Create(ctx, header.LinePrefix+kv.KeyInt(i), line); err != nil {
			return err
		}
	}

	_, err := o.Headers.CompareAndSwap(ctx, order, etag, header)
	return err
}

// Read returns all lines of one version of an order. With ErrIncomplete it returns the ETag, so that Save can replace it.
func (o LargeOrders[L]) Read(ctx context.Context, order string) (lines []L, etag string, err error) {
	header, err := o.Headers.Read(ctx, order)
	if err != nil {
		return nil, "", err
	}
	for line, err := range o.Lines.Scan(ctx, client.ScanOptions{Prefix: header.Value.LinePrefix, Sorted: true}) {
		if err != nil {
			return nil, "", err
		}
		lines = append(lines, line.Value)
	}

	if len(lines) != header.Value.LineCount {
		return nil, header.ETag, fmt.Errorf("%w: %q has %d of %d lines", ErrIncomplete, order, len(lines), header.Value.LineCount)
	}
	return lines, header.ETag, nil
}
