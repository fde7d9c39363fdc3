package ring

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func testToken(name string) Token {
	return Token{Name: name, Hash: make([]byte, 32), Rights: []Grant{{Bucket: "carts", Can: []string{"read"}}}}
}

// stateAtLevels returns the state of three members that have reported the given format levels.
func stateAtLevels(t *testing.T, reported ...int) *State {
	t.Helper()
	o := firstOf(testMembers(3), 8, 3)
	o.Levels = levelsOf(reported...)
	d, err := First(o)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestWithToken_SortedCopyOnWrite(t *testing.T) {
	var s Settings
	for _, name := range []string{"c", "a", "b", "a"} {
		s = s.WithToken(testToken(name))
	}
	names := func(s Settings) (all []string) {
		for _, t := range s.Tokens.All() {
			all = append(all, t.Name)
		}
		return all
	}
	changed := testToken("b")
	changed.Expires = 7
	next := s.WithToken(changed).WithoutToken("c").WithoutToken("none")
	if got := names(s); !slices.Equal(got, []string{"a", "b", "c"}) || s.Tokens.All()[1].Expires != 0 {
		t.Errorf("the old settings have %v", got)
	}
	if got := names(next); !slices.Equal(got, []string{"a", "b"}) || next.Tokens.All()[1].Expires != 7 {
		t.Errorf("the new settings have %v", got)
	}
	if last := next.WithoutToken("a").WithoutToken("b"); last != (Settings{}) {
		t.Errorf("without tokens the settings are %+v", last)
	}
}

func TestWithSettings_InvalidTokens(t *testing.T) {
	d := stateAtLevels(t, 2, 2, 2)
	many := make(Tokens, MaxTokens+1)
	for i := range many {
		many[i] = testToken(fmt.Sprintf("t%04d", i))
	}
	with := func(change func(*Token)) Tokens {
		token := testToken("t")
		change(&token)
		return Tokens{token}
	}
	for name, tc := range map[string]struct {
		tokens Tokens
		want   string
	}{
		"too many":            {many, "want at most 1000"},
		"not sorted":          {Tokens{testToken("b"), testToken("a")}, "distinct and sorted"},
		"twice":               {Tokens{testToken("a"), testToken("a")}, "distinct and sorted"},
		"a bad name":          {Tokens{testToken("No")}, `token name "No"`},
		"no hash":             {with(func(t *Token) { t.Hash = nil }), "hashes of 0"},
		"half an old hash":    {with(func(t *Token) { t.Former = make([]byte, 16) }), "and 16 bytes"},
		"too many grants":     {with(func(t *Token) { t.Rights = make([]Grant, maxGrants+1) }), "17 grants"},
		"a bad bucket":        {with(func(t *Token) { t.Rights[0].Bucket = "a*b" }), `bucket "a*b"`},
		"too many rights":     {with(func(t *Token) { t.Rights[0].Can = make([]string, maxRightsPerGrant+1) }), "17 rights"},
		"a right with spaces": {with(func(t *Token) { t.Rights[0].Can = []string{"read it all"} }), "invalid right"},
	} {
		if _, err := d.WithSettings(Settings{Tokens: &tc.tokens}); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", name, err, tc.want)
		}
	}
	if _, err := d.WithSettings(Settings{Anonymous: "some"}); err == nil || !strings.Contains(err.Error(), "metrics, read, all") {
		t.Errorf("invalid value of anonymous: %v", err)
	}
}

// Below level 3 a member may drop fields that it does not know, so the creator is not stored; the token is.
func TestWithSettings_StoresCreatorFromLevel3(t *testing.T) {
	token := testToken("t")
	token.Creator, token.Issued = "token ci", 1
	s := Settings{}.WithToken(token)
	for level, want := range map[int]string{2: "", 3: "token ci"} {
		d, err := stateAtLevels(t, 3, level, 3).WithSettings(s)
		if err != nil {
			t.Fatal(err)
		}
		if got, found := d.Settings.Token("t"); !found || got.Creator != want || (got.Issued != 0) != (want != "") {
			t.Errorf("level %d: token %+v, want the creator %q", level, got, want)
		}
	}
	if got, _ := s.Token("t"); got.Creator != token.Creator {
		t.Error("WithSettings changed its argument in place")
	}
	token.Creator = "a\x1b[2Jb"
	if _, err := stateAtLevels(t, 3, 3, 3).WithSettings(Settings{}.WithToken(token)); err == nil {
		t.Error("a creator with control characters was accepted")
	}
}
