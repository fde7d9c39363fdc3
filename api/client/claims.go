package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
)

// Claims reports whether a bucket has the claims of kv.Unique, and needs no right on that bucket. Henge's own imports and
// restores call it. A node of release 0.14.0 cannot tell, and the error then matches [errors.ErrUnsupported].
func (c *Client) Claims(ctx context.Context, bucket string) (wire.Claims, error) {
	op, err := bucketOperation("claims", http.MethodGet, bucket)
	if err != nil {
		return wire.Claims{}, err
	}
	op.path, op.rawPath = wire.ClaimsPath(bucket)

	claims, err := getJSON[wire.Claims](ctx, c, op)
	if errors.Is(err, problem.ErrNoRoute) {
		err = fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	return claims, err
}
