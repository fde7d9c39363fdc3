package secret

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

func mustParse(t *testing.T, lines ...string) *Secret {
	t.Helper()
	return must.Get(Parse([]byte(strings.Join(lines, "\n"))))(t)
}

// The CA certificate must be identical on all nodes and in all releases, because clients trust it for the lifetime of
// the cluster.
func TestAuthorities_Deterministic(t *testing.T) {
	line := strings.Repeat("0123456789abcdef", 4)
	first, second := mustParse(t, line).Authorities(), mustParse(t, "# of the shop", "", "  "+strings.ToUpper(line)+"\r").Authorities()
	if !bytes.Equal(first, second) {
		t.Error("the same secret gives two authorities")
	}
	const want = "6e68ec29d11ee557aad0d9f9a13d3f6afe940ec55bd866d779bc3e49325d2f40"
	if sum := sha256.Sum256(first); hex.EncodeToString(sum[:]) != want {
		t.Errorf("the authority has the hash %x, want %s:\n%s", sum, want, first)
	}
	if bytes.Equal(first, mustParse(t, New()).Authorities()) {
		t.Error("another secret gives the same authority")
	}
}

func TestParse_ErrorsDoNotLeakInput(t *testing.T) {
	good := New()
	for name, tc := range map[string]struct{ text, want string }{
		"nothing":            {"", "no secret found"},
		"a comment":          {"# later\n", "no secret found"},
		"truncated secret":   {good[:60], "line 1"},
		"invalid third line": {good + "\n\nhunter2", "line 3"},
		"trailing text":      {good + " " + good[:10], "line 1"},
		"three":              {strings.Join([]string{New(), New(), New()}, "\n"), "3 secrets"},
	} {
		_, err := Parse([]byte(tc.text))
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", name, err, tc.want)
			continue
		}
		for word := range strings.FieldsSeq(tc.text) {
			if len(word) > 5 && strings.Contains(err.Error(), word) {
				t.Errorf("%s: the error quotes the input: %v", name, err)
			}
		}
	}
}

func TestSecret_RedactedWhenPrinted(t *testing.T) {
	s := mustParse(t, New())
	for _, format := range []string{"%v", "%+v", "%#v", "%s"} {
		if got := fmt.Sprintf(format, s); got != "(secret)" {
			t.Errorf("%s prints %q", format, got)
		}
	}
}

func TestNames_DistinguishSecrets(t *testing.T) {
	old, next := New(), New()
	names := func(text string) string {
		s := must.Get(Parse([]byte(text)))(t)
		return s.Names()
	}
	if a, b := names(old), names(next); a == b || names(old+"\n"+next) != a+" "+b || names(old) != a || strings.Contains(old, a) {
		t.Errorf("fingerprints are %q and %q, and %q together", a, b, names(old+"\n"+next))
	}
}

func TestOpen_RequiresCommonSecret(t *testing.T) {
	one, other := New(), New()
	packet := []byte("n2 is alive")

	for name, tc := range map[string]struct {
		from, to *Secret
		ok       bool
	}{
		"the same":                      {mustParse(t, one), mustParse(t, one), true},
		"another":                       {mustParse(t, one), mustParse(t, other), false},
		"old secret is still trusted":   {mustParse(t, one), mustParse(t, other, one), true},
		"new secret is already trusted": {mustParse(t, other, one), mustParse(t, one, other), true},
	} {
		own := tc.from.Seal(packet)
		for range 2 { // the first pass derives the sender's key, and the second uses the cache
			if got, ok := tc.to.Open(own); ok != tc.ok || ok && !bytes.Equal(got, packet) {
				t.Errorf("%s: %q, %v", name, got, ok)
			}
		}
		for i := range own {
			own[i]++
			if _, ok := tc.to.Open(own); ok {
				t.Errorf("%s: packet accepted after byte %d was changed", name, i)
			}
			own[i]--
		}

		if bytes.Contains(own, packet) || len(own) != len(packet)+packetOverhead {
			t.Errorf("%s: the packet is sent as %q", name, own)
		}
	}

	if a, b := mustParse(t, one).Seal(nil), mustParse(t, one).Seal(nil); bytes.Equal(a[:1+saltSize], b[:1+saltSize]) {
		t.Error("two processes have the same salt")
	}
	for _, short := range []string{"", "\x01", "\x02", strings.Repeat("\x02", packetOverhead-1), "\xf4\x05hengeplain", strings.Repeat("\x01", packetOverhead)} {
		if _, ok := mustParse(t, one).Open([]byte(short)); ok {
			t.Errorf("%q was accepted", short)
		}
	}
}

func TestAdminToken_ValidForTenMinutes(t *testing.T) {
	one, other := New(), New()
	now := time.Unix(1_800_000_000, 0)
	token := mustParse(t, one).AdminToken(now)
	for name, tc := range map[string]struct {
		judge *Secret
		token string
		after time.Duration
		want  bool
	}{
		"just issued":            {mustParse(t, one), token, 0, true},
		"during a rotation":      {mustParse(t, other, one), token, 0, true},
		"in the last second":     {mustParse(t, one), token, 10*time.Minute - time.Second, true},
		"after its expiry":       {mustParse(t, one), token, 10 * time.Minute, false},
		"issued by a fast clock": {mustParse(t, one), token, -time.Hour, true},
		"with another secret":    {mustParse(t, other), token, 0, false},
		"forged expiry":          {mustParse(t, one), strings.Replace(token, "1800000300", "1900000300", 1), 0, false},
		"truncated signature":    {mustParse(t, one), token[:len(token)-2], 0, false},
		"trailing characters":    {mustParse(t, one), token + "00", 0, false},
		"without a signature":    {mustParse(t, one), token[:strings.LastIndex(token, ".")], 0, false},
		"none":                   {mustParse(t, one), "", 0, false},
		"oversized token":        {mustParse(t, one), tokenPrefix + "." + strings.Repeat("9", 1<<20), 0, false},
	} {
		if got := tc.judge.IsAdmin(tc.token, now.Add(tc.after)); got != tc.want {
			t.Errorf("%s: %v, want %v", name, got, tc.want)
		}
	}
}

// FuzzToken checks that a token cannot be forged without the secret.
func FuzzToken(f *testing.F) {
	s := must.Get(Parse([]byte(strings.Repeat("ab", secretSize))))(f)
	now := time.Unix(1_800_000_000, 0)
	genuine := s.AdminToken(now)
	for _, seed := range []string{"", genuine, genuine[:20], tokenPrefix + "..", strings.ToUpper(genuine)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, token string) {
		if s.IsAdmin(token, now) && !strings.EqualFold(token, genuine) {
			t.Errorf("%q was accepted", token)
		}
	})
}
