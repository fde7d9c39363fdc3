package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/s3store"
)

// storeFlags says how to reach the location of a backup.
type storeFlags struct{ s3 s3store.Options }

func (f *storeFlags) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.s3.Endpoint, "s3-endpoint", "", "URL of the server if DIR is s3://BUCKET/PREFIX; alternatively, set AWS_ENDPOINT_URL")
	cmd.Flags().StringVar(&f.s3.Encryption, "s3-sse", "", "server-side encryption of the objects written to S3, including locks: AES256 or aws:kms (default: that of the S3 bucket)")
	cmd.Flags().StringVar(&f.s3.KMSKeyID, "s3-sse-kms-key-id", "", "ID or ARN of the key for --s3-sse aws:kms")
}

// newStore returns the store for a directory or an S3 URL.
func (a *app) newStore(f storeFlags, location string) (backup.Store, error) {
	if strings.HasPrefix(location, s3store.Scheme) {
		f.s3.Environ = a.environ
		f.s3.Warn = a.warn
		store, err := s3store.New(location, f.s3)
		return store, exit.With(exit.Usage, err)
	}
	if f.s3.Endpoint != "" {
		return nil, usageErrorf("--s3-endpoint is set, but the location does not begin with s3://; for a local directory, unset it")
	}
	if f.s3.Encryption != "" || f.s3.KMSKeyID != "" {
		return nil, usageErrorf("--s3-sse and --s3-sse-kms-key-id need a location that begins with s3://; files in a local directory are not encrypted")
	}
	return backup.NewLocalStore(location, a.disks)
}
