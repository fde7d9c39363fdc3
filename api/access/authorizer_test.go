package access_test

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
)

// newJudge returns a Judge that reads the current value of *s.
func newJudge(s *ring.Settings) *access.Authorizer {
	return &access.Authorizer{Settings: func() (ring.Settings, error) { return *s, nil }}
}

// restrictedSettings returns settings with one token, and no rights for anonymous requests.
func restrictedSettings(t ring.Token) *ring.Settings {
	s := ring.Settings{Anonymous: ring.AnonymousNone}.WithToken(t)
	return &s
}

// denialReason returns why the token is denied a right, or "" if it has the right.
func denialReason(t *testing.T, j *access.Authorizer, token string, r access.Right, bucket string) access.Why {
	t.Helper()
	var header []string
	if token != "" {
		header = []string{"Bearer " + token}
	}
	c := j.Caller(header)
	err := c.Need(r, bucket)
	if err == nil {
		return ""
	}
	d, ok := errors.AsType[*access.Denial](err)
	if !ok {
		t.Fatal(err)
	}
	return d.Why
}

func TestNeed_BucketScope(t *testing.T) {
	grant := func(bucket string, can ...string) []ring.Grant { return []ring.Grant{{Bucket: bucket, Can: can}} }
	for name, tc := range map[string]struct {
		rights []ring.Grant
		right  access.Right
		bucket string
		held   bool
	}{
		"granted right":                             {grant("carts", "read"), access.Read, "carts", true},
		"another right":                             {grant("carts", "read"), access.Write, "carts", false},
		"another bucket":                            {grant("carts", "read"), access.Read, "cart", false},
		"name is not a prefix":                      {grant("carts", "read"), access.Read, "carts2", false},
		"wildcard matches":                          {grant("shop-*", "read"), access.Read, "shop-eu", true},
		"wildcard matches the bare prefix":          {grant("shop-*", "read"), access.Read, "shop-", true},
		"wildcard does not match":                   {grant("shop-*", "read"), access.Read, "shop", false},
		"any bucket":                                {grant("*", "list"), access.List, "x", true},
		"narrower wildcard than owned":              {grant("shop-*", "own"), access.Own, "shop-eu-*", true},
		"wider wildcard than owned":                 {grant("shop-*", "own"), access.Own, "shop*", false},
		"wildcard on an owned name":                 {grant("shop", "own"), access.Own, "shop*", false},
		"cluster metrics":                           {grant("", "metrics"), access.Metrics, "", true},
		"metrics granted on buckets":                {grant("*", "metrics"), access.Metrics, "", false},
		"read granted on the cluster":               {grant("", "read"), access.Read, "carts", false},
		"read granted on the cluster, empty bucket": {grant("", "read"), access.Read, "", false},
		"owner of all buckets is not admin":         {grant("*", "own"), access.Admin, "", false},
		"admin may write":                           {grant("", "admin"), access.Write, "carts", true},
		"admin may read metrics":                    {grant("", "admin"), access.Metrics, "", true},
		"admin granted on a bucket":                 {grant("carts", "admin"), access.Read, "carts", false},
		"right of any token":                        {grant("carts", "list"), access.AnyToken, "", true},
		"right of any request":                      {nil, access.Anyone, "", true},
		"watch does not imply read":                 {grant("carts", "watch"), access.Read, "carts", false},
		"second of several grants":                  {append(grant("a", "read"), grant("b", "write")...), access.Write, "b", true},
		"right and bucket from different grants":    {append(grant("a", "read"), grant("b", "write")...), access.Write, "a", false},
	} {
		secret, hash := access.NewSecret()
		j := newJudge(restrictedSettings(ring.Token{Name: "t", Hash: hash, Rights: tc.rights}))
		want := access.Forbidden
		if tc.held {
			want = ""
		}
		if got := denialReason(t, j, secret, tc.right, tc.bucket); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}

// An invalid token has the same rights as no token, for every value of the "anonymous" setting.
func TestNeed_InvalidTokenIsAnonymous(t *testing.T) {
	now := time.Now()
	good, hash := access.NewSecret()
	former, formerHash := access.NewSecret()
	ended, endedHash := access.NewSecret()
	other, _ := access.NewSecret()
	all := []ring.Grant{{Can: []string{"admin"}}}
	s := restrictedSettings(ring.Token{Name: "a", Hash: hash, Rights: all, Former: formerHash, FormerExpires: now.Add(time.Hour).UnixMilli()})
	*s = s.WithToken(ring.Token{Name: "b", Hash: endedHash, Rights: all, Expires: now.UnixMilli() - 1})
	rights := []access.Right{access.Anyone, access.AnyToken, access.Read, access.Write, access.List, access.Own, access.Metrics, access.Admin}

	for _, s.Anonymous = range []string{ring.AnonymousNone, ring.AnonymousMetrics, ring.AnonymousRead, ring.AnonymousAll, "unknown value"} {
		j := newJudge(s)
		for _, r := range rights {
			none := denialReason(t, j, "", r, "b")
			for token, why := range map[string]access.Why{
				ended: access.Expired, other: access.Unknown, good[:len(good)-1]: access.Malformed, good + "A": access.Malformed,
				strings.TrimPrefix(good, "henge_"): access.Malformed, "henge-admin.9999999999.00": access.Malformed, strings.Repeat("a", 1<<16): access.Malformed,
			} {
				if got := denialReason(t, j, token, r, "b"); (got == "") != (none == "") || got != "" && got != why {
					t.Errorf("anonymous %s: %s with %.60q is %q, want as without: %q", s.Anonymous, r, token, got, none)
				}
			}
			for _, token := range []string{good, former} {
				if why := denialReason(t, j, token, r, "b"); why != "" {
					t.Errorf("anonymous %s: %s with a valid token is %q", s.Anonymous, r, why)
				}
			}
		}
	}

	s.Anonymous = ring.AnonymousNone
	j := newJudge(s)
	*s = s.WithToken(ring.Token{Name: "a", Hash: hash, Rights: all, Former: formerHash, FormerExpires: now.UnixMilli() - 1})
	if why := denialReason(t, j, former, access.Read, "b"); why != access.Expired {
		t.Errorf("former secret after the overlap: %q", why)
	}
	if *s = s.WithoutToken("a"); denialReason(t, j, good, access.Read, "b") != access.Unknown {
		t.Error("a revoked token is still valid")
	}
}

// Only a password with the prefix of issued tokens is a token. All other Basic credentials count as none.
func TestNeed_BasicAuthentication(t *testing.T) {
	token, hash := access.NewSecret()
	signed := newClusterSecret(t)
	j := newJudge(restrictedSettings(ring.Token{Name: "ci", Hash: hash, Rights: []ring.Grant{{Can: []string{"admin"}}}}))
	j.IsAdmin = func(token string) bool { return signed.IsAdmin(token, time.Now()) }
	basic := func(credentials string) string {
		return "Basic " + base64.StdEncoding.EncodeToString([]byte(credentials))
	}

	const noToken, invalid = `Bearer realm="henge"`, `Bearer realm="henge", error="invalid_token"`
	for name, tc := range map[string]struct{ header, challenge string }{
		"any user":                {basic("someone:" + token), ""},
		"no user":                 {basic(":" + token), ""},
		"long user":               {basic(strings.Repeat("u", 320) + ":" + token), ""},
		"lower case and spaces":   {strings.Replace(basic("ci:"+token), "Basic", "basic ", 1), ""},
		"line break":              {basic("ci:" + token + "\n"), ""},
		"Windows line break":      {basic("ci:" + token + "\r\n"), ""},
		"another character":       {basic("ci:" + token + "\x00"), invalid},
		"second line":             {basic("ci:" + token + "\nx"), invalid},
		"truncated token":         {basic("ci:" + token[:20]), invalid},
		"password of a proxy":     {basic("ci:hunter2"), noToken},
		"token as the user":       {basic(token + ":"), noToken},
		"no colon":                {basic(token), noToken},
		"colon in the password":   {basic("ci:x:" + token), noToken},
		"not encoded":             {"Basic ci:" + token, noToken},
		"garbage after the token": {basic("ci:"+token) + "!", noToken},
		"signed admin token":      {basic("ci:" + signed.AdminToken(time.Now())), noToken},
	} {
		challenge := ""
		if err := j.Caller([]string{tc.header}).Need(access.Read, "b"); err != nil {
			denial, ok := errors.AsType[*access.Denial](err)
			if !ok {
				t.Fatalf("%s: %v", name, err)
			}
			challenge = denial.Challenge()
		}
		if challenge != tc.challenge {
			t.Errorf("%s: challenge %q, want %q", name, challenge, tc.challenge)
		}
	}
}

func TestNeed_ClusterSecret(t *testing.T) {
	notReady := errors.New("no cluster state")
	var s ring.Settings
	var err error
	j := &access.Authorizer{Settings: func() (ring.Settings, error) { return s, err }, IsAdmin: func(token string) bool { return token == "signed" }}
	for _, err = range []error{nil, notReady} {
		if why := denialReason(t, j, "signed", access.Admin, ""); why != "" {
			t.Errorf("%v: the administrator is denied: %s", err, why)
		}
	}
	for _, header := range [][]string{nil, {"Bearer other"}, {"signed"}, {"Basic signed"}, {"Bearer signed", "Bearer signed"}} {
		c := j.Caller(header)
		if got := c.Need(access.Read, "b"); !errors.Is(got, notReady) {
			t.Errorf("without a cluster state: got %v for %q", got, header)
		}
	}
	err = nil
	if why := denialReason(t, j, "", access.Read, "b"); why != "" {
		t.Errorf("anonymous request denied before the cluster is marked as secured: %q", why)
	}
	if s.Secured = true; denialReason(t, j, "", access.Read, "b") != access.Missing {
		t.Error("a secured cluster accepts requests without a token")
	}
	if s.Anonymous = ring.AnonymousRead; denialReason(t, j, "", access.Read, "b") != "" {
		t.Error("the anonymous setting is ignored on a node with a secret")
	}
}

// The denial of a signed admin token names the actual cause: clock skew, or a different secret.
func TestDenial_ExplainsAdminToken(t *testing.T) {
	ours, theirs := newClusterSecret(t), newClusterSecret(t)
	s := &ring.Settings{Secured: true}
	j := newJudge(s)
	j.IsAdmin = func(token string) bool { return ours.IsAdmin(token, time.Now()) }
	for name, tc := range map[string]struct {
		token string
		want  string // expected in the error, or "" if the token is valid
	}{
		"a clock 4 minutes slow":   {ours.AdminToken(time.Now().Add(-4 * time.Minute)), ""},
		"a clock 6 minutes slow":   {ours.AdminToken(time.Now().Add(-6 * time.Minute)), ""},
		"a clock an hour fast":     {ours.AdminToken(time.Now().Add(time.Hour)), ""},
		"a clock an hour slow":     {ours.AdminToken(time.Now().Add(-time.Hour)), "signed 1h0m0s ago by this node's clock, but is valid for only 10m0s: compare the clocks"},
		"another cluster's secret": {theirs.AdminToken(time.Now()), "not signed with the secret of this cluster"},
		"malformed token":          {"henge-admin", "does not contain a Henge token"},
		"empty token fields":       {"henge-admin..", "does not contain a Henge token"},
	} {
		err := j.Caller([]string{"Bearer " + tc.token}).Need(access.Admin, "")
		if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", name, err, tc.want)
		}
	}
}

func newClusterSecret(t *testing.T) *secret.Secret {
	t.Helper()
	s, err := secret.Parse([]byte(secret.New()))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestNeed_UnrestrictedWithoutSecret(t *testing.T) {
	for _, err := range []error{nil, errors.New("no cluster state")} {
		j := &access.Authorizer{Settings: func() (ring.Settings, error) { return ring.Settings{}, err }}
		if why := denialReason(t, j, "", access.Admin, ""); why != "" {
			t.Errorf("%v: %s", err, why)
		}
	}
}

func TestAdministrable_PreventsLockout(t *testing.T) {
	_, hash := access.NewSecret()
	admin := ring.Token{Name: "a", Hash: hash, Rights: []ring.Grant{{Can: []string{"admin"}}}}
	expiring := admin
	expiring.Expires = time.Now().Add(time.Hour).UnixMilli()
	owner := ring.Token{Name: "a", Hash: hash, Rights: []ring.Grant{{Bucket: "*", Can: []string{"own"}}}}
	for name, tc := range map[string]struct {
		s  ring.Settings
		ok bool
	}{
		"default settings":             {ring.Settings{}, true},
		"anonymous has all rights":     {ring.Settings{Anonymous: ring.AnonymousAll}, true},
		"permanent admin token":        {*restrictedSettings(admin), true},
		"no admin token":               {ring.Settings{Anonymous: ring.AnonymousRead}, false},
		"expiring admin token":         {*restrictedSettings(expiring), false},
		"only an owner of all buckets": {*restrictedSettings(owner), false},
	} {
		if err := newJudge(&tc.s).Administrable(tc.s); (err == nil) != tc.ok {
			t.Errorf("%s: %v", name, err)
		}
		j := access.Authorizer{IsAdmin: func(string) bool { return false }}
		if err := j.Administrable(tc.s); err != nil {
			t.Errorf("%s: the holder of the secret could not administer the cluster: %v", name, err)
		}
	}
}

func TestCheckRights_RejectsInvalid(t *testing.T) {
	for name, tc := range map[string]struct {
		rights []ring.Grant
		ok     bool
	}{
		"on a bucket":           {[]ring.Grant{{Bucket: "b", Can: []string{"read", "write", "list", "own"}}}, true},
		"on the cluster":        {[]ring.Grant{{Can: []string{"metrics", "admin"}}}, true},
		"none":                  {nil, false},
		"none on a bucket":      {[]ring.Grant{{Bucket: "b"}}, false},
		"misspelled right":      {[]ring.Grant{{Bucket: "b", Can: []string{"Read"}}}, false},
		"read without a bucket": {[]ring.Grant{{Can: []string{"read"}}}, false},
		"admin on a bucket":     {[]ring.Grant{{Bucket: "b", Can: []string{"admin"}}}, false},
		"implicit right":        {[]ring.Grant{{Can: []string{"member"}}}, false},
	} {
		if err := access.CheckRights(tc.rights); (err == nil) != tc.ok || err != nil && !errors.Is(err, request.ErrBadValue) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Only a header with the exact token grants its rights, and no header causes a panic.
func FuzzAuthorization(f *testing.F) {
	secret, hash := access.NewSecret()
	j := newJudge(restrictedSettings(ring.Token{Name: "t", Hash: hash, Rights: []ring.Grant{{Can: []string{"admin"}}}}))
	for _, header := range []string{"Bearer " + secret, "bearer  " + secret + " ", secret, "Bearer", "Bearer henge_", "Basic " + secret, "Bearer " + secret[:20], ""} {
		f.Add(header)
	}
	f.Fuzz(func(t *testing.T, header string) {
		c := j.Caller([]string{header})
		scheme, token, _ := strings.Cut(header, " ")
		good := strings.EqualFold(scheme, "Bearer") && strings.Trim(token, " ") == secret && len(header) <= 256
		if err := c.Need(access.Admin, ""); (err == nil) != good {
			t.Errorf("%q: %v", header, err)
		}
	})
}

func TestNewSecret_Format(t *testing.T) {
	a, hash := access.NewSecret()
	b, _ := access.NewSecret()
	if a == b || len(hash) != sha256.Size || !strings.HasPrefix(a, "henge_") {
		t.Errorf("%q and %q, with a hash of %d bytes", a, b, len(hash))
	}
}

// The watch right allows following a bucket's change feed and nothing else. Anonymous read access includes it.
func TestNeed_Watch(t *testing.T) {
	rights := []ring.Grant{{Bucket: "carts", Can: []string{"watch"}}}
	if err := access.CheckRights(rights); err != nil {
		t.Fatal(err)
	}
	secret, hash := access.NewSecret()
	s := restrictedSettings(ring.Token{Name: "cache", Hash: hash, Rights: rights})
	for right, want := range map[access.Right]access.Why{access.Watch: "", access.Read: access.Forbidden, access.List: access.Forbidden, access.Write: access.Forbidden} {
		if why := denialReason(t, newJudge(s), secret, right, "carts"); why != want {
			t.Errorf("%s: %q, want %q", right, why, want)
		}
	}
	for anonymous, want := range map[string]access.Why{ring.AnonymousRead: "", ring.AnonymousMetrics: access.Missing} {
		s.Anonymous = anonymous
		if why := denialReason(t, newJudge(s), "", access.Watch, "carts"); why != want {
			t.Errorf("anonymous %s: %q, want %q", anonymous, why, want)
		}
	}
}
