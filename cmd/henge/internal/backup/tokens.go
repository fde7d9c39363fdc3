package backup

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// TokenSet holds the cluster's tokens: names, rights and hashes, but no secrets. A new set is recorded only when
// the tokens have changed.
type TokenSet struct {
	First  time.Time          `json:"first"` // the first restore point with these tokens
	Last   time.Time          `json:"last"`  // the last restore point with these tokens
	Tokens []wire.TokenRecord `json:"tokens"`
}

// TokensResult is the outcome of restoring tokens.
type TokensResult struct {
	Of       time.Time `json:"of"`
	Tokens   int       `json:"tokens"` // number of tokens in the backup
	Restored int       `json:"restored"`
	Existing int       `json:"existing"` // number that the cluster already had
	Failed   int       `json:"failed"`
}

func (r *backupRun) backUpTokens(ctx context.Context) error {
	tokens, err := r.cluster.ExportTokens(ctx)
	switch {
	case errors.Is(err, request.ErrForbidden), errors.Is(err, request.ErrUnauthenticated):
		r.Notify("tokens are not backed up: that needs the admin right")
		return nil
	case err != nil:
		return fmt.Errorf("export tokens: %w", err)
	}

	sets := r.dir.Tokens
	if n := len(sets); n > 0 && reflect.DeepEqual(sets[n-1].Tokens, tokens) {
		sets[n-1].Last = r.began
	} else {
		r.dir.Tokens = append(sets, TokenSet{First: r.began, Last: r.began, Tokens: tokens})
	}
	return nil
}

// tokensAt returns the last set of access tokens that was backed up by the given time, or false if there is none.
func (m *Manifest) tokensAt(at time.Time) (TokenSet, bool) {
	for _, set := range slices.Backward(m.Tokens) {
		if notAfter(set.First, at) {
			if p, ok := m.pointAt(at); ok && p.Began.Before(set.Last) {
				set.Last = later(set.First, p.Began)
			}
			return set, true
		}
	}
	return TokenSet{}, false
}

func (m *Manifest) pruneTokens(cutoff time.Time) {
	for len(m.Tokens) > 1 && !m.Tokens[1].First.After(cutoff) {
		m.Tokens = m.Tokens[1:]
	}
}

func (r *restoreRun) restoreTokens(ctx context.Context) error {
	set, _ := r.dir.tokensAt(r.at)
	if !r.Tokens {
		if len(set.Tokens) > 0 && r.dir.Cluster != r.view.status().Cluster {
			r.Notify(fmt.Sprintf("the backup has %s; restore them with --tokens, or clients that use them are rejected", humanize.Count(len(set.Tokens), "token")))
		}
		return nil
	}

	result := TokensResult{Of: set.Last, Tokens: len(set.Tokens)}
	if len(set.Tokens) > 0 {
		r.Notify(fmt.Sprintf("warning: tokens revoked since %s become valid again; review henge token list", FormatTime(set.Last)))
	}
	if r.DryRun {
		return r.ReportTokens(result)
	}

	// One token that fails does not stop the others.
	var errs []error
	for _, record := range set.Tokens {
		imported, err := r.cluster.ImportToken(ctx, record)
		revoke := humanize.ShellCommand("henge", "token", "revoke", record.Name) + r.CommandFlags
		switch {
		case errors.Is(err, request.ErrPrecondition):
			errs = append(errs, fmt.Errorf("token %s conflicts with a token in the cluster, which was kept; to replace it, run %s and restore again", record.Name, revoke))
		case err != nil:
			errs = append(errs, fmt.Errorf("token %s: %w", record.Name, err))
		case imported.Existed:
			result.Existing++
		default:
			result.Restored++
		}
		if err == nil && imported.Capped {
			r.Notify(fmt.Sprintf("warning: token %s now expires with the token that restored it; to undo that, run %s and restore with --secret-file", record.Name, revoke))
		}
	}

	result.Failed = len(errs)
	return errors.Join(append(errs, r.ReportTokens(result))...)
}
