package admin

import (
	"log/slog"
	"time"

	"github.com/hengedb/henge/replication/request"
)

const (
	// expiryWarning is how long before its expiry a certificate or token is reported, at most. One with a short
	// lifetime is reported only in the last third of it, because otherwise the alarm would never end.
	expiryWarning = 14 * 24 * time.Hour
	// expiryLogInterval is how often the warning about one certificate or token is repeated in the log.
	expiryLogInterval = 24 * time.Hour
)

// expiring returns the certificate and the tokens that expire within expiryWarning. An expired certificate is included,
// because the node still presents it. An expired token is not, because expiry is how temporary tokens are meant to end.
func (op *Operator) expiring() (found []request.Expiry) {
	now := op.opts.Clock.Now()
	if op.opts.CertificateExpiry != nil {
		if name, at := op.opts.CertificateExpiry(); !at.IsZero() && at.Sub(now) < expiryWarning {
			found = append(found, request.Expiry{Kind: request.ExpiryCertificate, Name: name, At: at.UTC()})
		}
	}
	if state := op.opts.Agent.ClusterState(); state != nil {
		for _, t := range state.Settings.Tokens.All() {
			if at := time.UnixMilli(t.Expires); at.After(now) && at.Sub(now) < min(expiryWarning, at.Sub(time.UnixMilli(t.Issued))/3) {
				found = append(found, request.Expiry{Kind: request.ExpiryToken, Name: t.Name, At: at.UTC()})
			}
		}
	}
	return found
}

// logExpiring logs each certificate and token that expires soon: at first sight, then daily, and on expiry.
func (op *Operator) logExpiring() {
	now := op.opts.Clock.Now()
	logged := make(map[request.Expiry]time.Time)
	for _, e := range op.expiring() {
		last := op.loggedExpiries[e]
		expired := !now.Before(e.At)
		logged[e] = last
		if now.Sub(last) < expiryLogInterval && expired == !last.Before(e.At) {
			continue
		}
		logged[e] = now
		attrs := []any{slog.String("kind", e.Kind), slog.String("name", e.Name), slog.Time("expires", e.At)}
		if expired {
			op.opts.Logger.Error("credential has expired; renew it", attrs...)
		} else {
			op.opts.Logger.Warn("credential expires soon; renew it", attrs...)
		}
	}
	op.loggedExpiries = logged
}
