package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/s3store"
)

// storeFlags says how to reach the location of a backup.
type storeFlags struct{ endpoint string }

func (f *storeFlags) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.endpoint, "s3-endpoint", "", "URL of the server if DIR is s3://BUCKET/PREFIX; alternatively, set AWS_ENDPOINT_URL")
}

// newStore returns the store for a directory or an S3 URL.
func (a *app) newStore(f storeFlags, location string) (backup.Store, error) {
	if strings.HasPrefix(location, s3store.Scheme) {
		store, err := s3store.New(location, s3store.Options{Endpoint: f.endpoint, Environ: a.environ})
		return store, exit.With(exit.Usage, err)
	}
	if f.endpoint != "" {
		return nil, usageErrorf("--s3-endpoint is set, but the location does not begin with s3://; for a local directory, unset it")
	}
	return backup.NewLocalStore(location)
}
