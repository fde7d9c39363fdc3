package wire

import "time"

// BackupRecord is the body of a request that records a complete backup.
type BackupRecord struct {
	Began time.Time `json:"began"`
}
