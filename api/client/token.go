package client

import (
	"context"
	"net/http"
	"strings"

	"github.com/hengedb/henge/api/wire"
)

// Token describes an access token, without its secret. See [wire.Token] for its fields.
type Token = wire.Token

// NewToken is a newly created or rotated token, including its secret. See [wire.NewToken] for its fields.
type NewToken = wire.NewToken

// TokenChange specifies the rights and lifetime of a new or rotated token. On rotation, an empty Rights or TTL keeps
// the current value, and the old secret is invalidated immediately unless Overlap is set. See [wire.TokenChange] for
// its fields and methods.
type TokenChange = wire.TokenChange

// TokenRecord is a token with the hashes of its secrets, as returned by [Client.ExportTokens]. It can be stored as
// JSON. See [wire.TokenRecord] for its fields and methods.
type TokenRecord = wire.TokenRecord

// ImportedToken is the result of [Client.ImportToken]. See [wire.ImportedToken] for its fields.
type ImportedToken = wire.ImportedToken

// addAuthHeader calls add with the Authorization header, if the client has a token.
func (c *Client) addAuthHeader(add func(name, value string)) {
	if value := c.authorization(); value != "" {
		add("Authorization", value)
	}
}

// authorization returns the value of the Authorization header, or "" if the client has no token.
func (c *Client) authorization() string {
	if c.token == nil {
		return ""
	}
	if token := strings.TrimSpace(c.token()); token != "" {
		return "Bearer " + token
	}
	return ""
}

// reloadCredentials calls Options.Reload, which must be set.
func (c *Client) reloadCredentials(rejection error) {
	if roots := c.reload(rejection); roots != nil {
		c.roots.Store(roots)
	}
}

// Tokens lists the tokens that this client is allowed to manage.
func (c *Client) Tokens(ctx context.Context) ([]Token, error) {
	listing, err := getJSON[wire.Tokens](ctx, c, newAdminOp("tokens", http.MethodGet, wire.AllTokens))
	return listing.Tokens, err
}

// CreateToken creates a token and returns its secret, which cannot be retrieved again. It returns [ErrPrecondition] if
// the token exists. The token expires no later than the client's own; see NewToken.Capped.
func (c *Client) CreateToken(ctx context.Context, name string, t TokenChange) (NewToken, error) {
	return c.putToken(ctx, "create token", name, "If-None-Match", t)
}

// RotateToken issues a new secret for a token. The previous secret remains valid for t.Overlap. RotateToken returns
// [request.ErrNoToken] if the token does not exist. Afterwards the token expires no later than the client's own, even
// if t has no TTL; see NewToken.Capped.
func (c *Client) RotateToken(ctx context.Context, name string, t TokenChange) (NewToken, error) {
	return c.putToken(ctx, "rotate token", name, "If-Match", t)
}

// RevokeToken deletes a token, or returns [request.ErrNoToken] if it does not exist.
func (c *Client) RevokeToken(ctx context.Context, name string) error {
	op := &operation{name: "revoke token", method: http.MethodDelete}
	op.path, op.rawPath = wire.TokenPath(name)
	return c.doAdminWrite(ctx, op, nil, nil)
}

// ExportTokens returns the records of all tokens, sorted by name. It requires the admin right.
func (c *Client) ExportTokens(ctx context.Context) ([]TokenRecord, error) {
	export, err := getJSON[wire.TokenExport](ctx, c, newAdminOp("export tokens", http.MethodGet, wire.TokenRecords))
	return export.Tokens, err
}

// ImportToken adds a token that ExportTokens returned, so that its secret is valid in this cluster too. It
// requires the admin right, and caps the token's expiry as CreateToken does. Importing a token twice changes
// nothing. If a different token has the same name or secret, the error matches request.ErrPrecondition.
func (c *Client) ImportToken(ctx context.Context, record TokenRecord) (ImportedToken, error) {
	return sendJSON[ImportedToken](ctx, c, newAdminOp("import token", http.MethodPost, wire.TokenRecords), record)
}

func (c *Client) putToken(ctx context.Context, opName, name, condition string, change TokenChange) (NewToken, error) {
	op := &operation{name: opName, method: http.MethodPut, header: http.Header{condition: {"*"}}, atMostOnce: true}
	op.path, op.rawPath = wire.TokenPath(name)
	return sendJSON[NewToken](ctx, c, op, change)
}
