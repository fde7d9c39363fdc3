package wire

import (
	"cmp"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Settings is the JSON form of the cluster settings. A zero number selects the built-in default.
type Settings struct {
	AutoBuckets   bool   `json:"auto_buckets"`
	AutoJoin      bool   `json:"auto_join"`
	R             string `json:"r"`
	W             string `json:"w"`
	Strict        bool   `json:"strict"`
	Sync          bool   `json:"sync"`
	TimeoutMillis int64  `json:"timeout_ms"`
	MaxValueBytes int64  `json:"max_value_bytes"`
	TransferMiBps int    `json:"transfer_mibps"`
	SilentMillis  int64  `json:"silent_ms"`
	SkewMillis    int64  `json:"skew_ms"`
	GraceMillis   int64  `json:"grace_ms"`
	HoldLevel     int    `json:"hold_level"`
	PlainPeers    bool   `json:"plain_peers"`
	Anonymous     string `json:"anonymous"` // rights of requests without a token, or "default"
	FeedKeep      int64  `json:"feed_keep_ms"`

	LimitFallbacks bool `json:"limit_fallbacks"`

	AutoManage        bool  `json:"auto_manage"`
	RemoveAfterMillis int64 `json:"remove_after_ms"`
}

// SettingsOf converts cluster settings to their JSON form.
func SettingsOf(s ring.Settings) Settings {
	counts := BucketOf(ring.Bucket{R: s.R, W: s.W})
	return Settings{
		AutoBuckets: s.AutoBuckets, AutoJoin: s.AutoJoin, R: counts.R, W: counts.W, Strict: s.Strict, Sync: !s.Unsynced,
		TimeoutMillis: s.TimeoutMillis, MaxValueBytes: s.MaxValueBytes, TransferMiBps: s.TransferMiBps, SilentMillis: s.SilentMillis,
		SkewMillis: s.SkewMillis, GraceMillis: s.GraceMillis, HoldLevel: s.HoldLevel, PlainPeers: !s.Secured, Anonymous: cmp.Or(s.Anonymous, request.Default.String()),
		FeedKeep: s.FeedKeepMillis, LimitFallbacks: s.LimitFallbacks, AutoManage: s.AutoManage, RemoveAfterMillis: s.RemoveAfterMillis,
	}
}

// SettingsChange is a partial update of the cluster settings. A nil field keeps the current value.
type SettingsChange struct {
	AutoBuckets   *bool   `json:"auto_buckets,omitempty"`
	AutoJoin      *bool   `json:"auto_join,omitempty"`
	R             *string `json:"r,omitempty"`
	W             *string `json:"w,omitempty"`
	Strict        *bool   `json:"strict,omitempty"`
	Sync          *bool   `json:"sync,omitempty"`
	TimeoutMillis *int64  `json:"timeout_ms,omitempty"`
	MaxValueBytes *int64  `json:"max_value_bytes,omitempty"`
	TransferMiBps *int    `json:"transfer_mibps,omitempty"`
	SilentMillis  *int64  `json:"silent_ms,omitempty"`
	SkewMillis    *int64  `json:"skew_ms,omitempty"`
	GraceMillis   *int64  `json:"grace_ms,omitempty"`
	HoldLevel     *int    `json:"hold_level,omitempty"`
	PlainPeers    *bool   `json:"plain_peers,omitempty"`
	Anonymous     *string `json:"anonymous,omitempty"`
	FeedKeep      *int64  `json:"feed_keep_ms,omitempty"`

	LimitFallbacks *bool `json:"limit_fallbacks,omitempty"`

	AutoManage        *bool  `json:"auto_manage,omitempty"`
	RemoveAfterMillis *int64 `json:"remove_after_ms,omitempty"`
}

// Apply returns s with the change applied. It fails with request.ErrBadValue if R or W is invalid.
func (c SettingsChange) Apply(s ring.Settings) (ring.Settings, error) {
	setIfPresent(&s.AutoBuckets, c.AutoBuckets)
	setIfPresent(&s.AutoJoin, c.AutoJoin)
	setIfPresent(&s.AutoManage, c.AutoManage)
	setIfPresent(&s.RemoveAfterMillis, c.RemoveAfterMillis)
	setIfPresent(&s.Strict, c.Strict)
	setIfPresent(&s.LimitFallbacks, c.LimitFallbacks)
	if c.Sync != nil {
		s.Unsynced = !*c.Sync
	}
	if c.PlainPeers != nil {
		s.Secured = !*c.PlainPeers
	}
	setIfPresent(&s.TimeoutMillis, c.TimeoutMillis)
	setIfPresent(&s.MaxValueBytes, c.MaxValueBytes)
	setIfPresent(&s.TransferMiBps, c.TransferMiBps)
	setIfPresent(&s.SilentMillis, c.SilentMillis)
	setIfPresent(&s.SkewMillis, c.SkewMillis)
	setIfPresent(&s.GraceMillis, c.GraceMillis)
	setIfPresent(&s.HoldLevel, c.HoldLevel)
	setIfPresent(&s.FeedKeepMillis, c.FeedKeep)
	if setIfPresent(&s.Anonymous, c.Anonymous); s.Anonymous == request.Default.String() {
		s.Anonymous = ""
	}
	if err := setCount("r", &s.R, c.R); err != nil {
		return s, err
	}
	return s, setCount("w", &s.W, c.W)
}
