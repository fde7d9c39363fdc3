package access

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Right is a permission that a route requires.
type Right string

// Implicit rights, which are never listed in a token.
const (
	Anyone   Right = "anyone" // held by every request
	AnyToken Right = "member" // held by every valid token: view the cluster, its buckets and its settings
)

// Rights on a bucket.
const (
	Read  Right = "read"  // read values
	Write Right = "write" // put and delete keys
	List  Right = "list"  // list keys
	Watch Right = "watch" // follow the change feed, including values
	Own   Right = "own"   // create, change and drop the bucket, and grant rights on it
)

// Rights on the cluster.
const (
	Metrics Right = "metrics" // read the metrics
	Admin   Right = "admin"   // all rights, including those on every bucket
)

var (
	bucketRights  = []Right{Read, Write, List, Watch, Own}
	clusterRights = []Right{Metrics, Admin}
)

// CheckRights rejects empty grants, unknown rights, and rights granted in the wrong scope, such as a bucket right on
// the cluster.
func CheckRights(rights []ring.Grant) error {
	if len(rights) == 0 {
		return fmt.Errorf("%w: a token needs at least one right", request.ErrBadValue)
	}
	for _, g := range rights {
		valid := clusterRights
		scope := "the cluster"
		if g.Bucket != "" {
			valid = bucketRights
			scope = fmt.Sprintf("the bucket %.80q", g.Bucket)
		}
		if len(g.Can) == 0 {
			return fmt.Errorf("%w: no rights given for %s: want %s", request.ErrBadValue, scope, joinRights(valid))
		}
		for _, can := range g.Can {
			if !slices.Contains(valid, Right(can)) {
				return fmt.Errorf("%w: %.20q is not a valid right on %s: want %s", request.ErrBadValue, can, scope, joinRights(valid))
			}
		}
	}
	return nil
}

func joinRights(rights []Right) string {
	texts := make([]string, len(rights))
	for i, r := range rights {
		texts[i] = string(r)
	}
	return strings.Join(texts, ", ")
}

// isGrantedBy reports whether rights include r on bucket, which is a name, or a prefix followed by *.
func (r Right) isGrantedBy(rights []ring.Grant, bucket string) bool {
	for _, g := range rights {
		switch {
		case g.Bucket == "" && slices.Contains(g.Can, string(Admin)), r == AnyToken:
			return true
		case slices.Contains(bucketRights, r) != (g.Bucket != ""), !slices.Contains(g.Can, string(r)):
		case g.Bucket == "", g.Bucket == bucket:
			return true
		case strings.HasSuffix(g.Bucket, "*") && strings.HasPrefix(bucket, strings.TrimSuffix(g.Bucket, "*")):
			return true
		}
	}
	return false
}

// isAnonymousRight reports whether requests without a token have r, given the value of the "anonymous" setting.
func (r Right) isAnonymousRight(setting string) bool {
	switch setting {
	case ring.AnonymousAll:
		return true
	case ring.AnonymousRead:
		return r == Anyone || r == AnyToken || r == Read || r == List || r == Watch || r == Metrics
	case ring.AnonymousMetrics:
		return r == Anyone || r == Metrics
	}
	return r == Anyone // fail closed, even if a later release added the setting's value
}
