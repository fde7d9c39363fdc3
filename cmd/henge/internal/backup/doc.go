// Package backup writes full and incremental backups of a cluster to a directory, and restores them. A Store keeps
// the directory on a file system or in object storage.
//
//	DIR/backup.json                         the manifest: restore points, files, bucket settings, token hashes
//	DIR/backup.lock                         locked by the running backup
//	DIR/readers.lock                        locked by restore, verify and list, so that pruning spares their files
//	DIR/carts/20261220T180000.000Z-all.gz   a full backup of one bucket
//	DIR/carts/20261220T181500.000Z-new.gz   an incremental backup: the changes since the previous file
//
// Data files are immutable and hold gzipped records in the format of "henge export". A full backup and the
// incremental backups that follow it form a chain. Each file is complete and durable before the manifest
// refers to it, so a crash leaves all earlier restore points intact.
//
// A successful backup contains every write that was acknowledged with its bucket's W before the backup was started.
// This rests on four rules: keys are read from a majority whatever the bucket's r is; the backup fails with ErrDoubtful
// if that majority may lack a write (completeness.go); a chain is extended only after its checksums or ETags have been
// verified; and all times are the cluster's, never the local machine's.
package backup
