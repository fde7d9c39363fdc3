package otlp

import (
	"maps"
	"net/url"
	"strings"
	"testing"
)

// Any value survives in a list of pairs, an accepted endpoint is an HTTP URL for traces, and no retry delay is negative.
func FuzzSettings(f *testing.F) {
	for _, seed := range []string{"a=1, b = x%20y,,c==", "a=%", "http://127.0.0.1:4318/otlp/", "https://[::1]/v1/traces?x=1", "120", "Wed, 21 Oct 2065 07:28:00 GMT"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := parsePairs("a=1, b = " + url.PathEscape(text)); err != nil || !maps.Equal(got, map[string]string{"a": "1", "b": text}) {
			t.Errorf("parsed the pairs %q, %v", got, err)
		}
		pairs, _ := parsePairs(text)
		for name := range pairs {
			if name == "" || strings.ContainsAny(name, ",=") || !strings.Contains(text, name) {
				t.Errorf("parsed the name %q", name)
			}
		}
		for _, variable := range []string{"OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"} {
			to, _ := environment{variable + "=" + text}.collector(nil)
			if to != nil && (to.Scheme != "http" && to.Scheme != "https" || to.Hostname() == "") {
				t.Errorf("%s yields the collector %q", variable, to)
			}
		}
		if to, err := Parse(text); err == nil && !strings.HasSuffix(to.Path, "v1/traces") {
			t.Errorf("the collector is %q", to)
		}
		if delay := parseRetryAfter(text); delay < 0 {
			t.Errorf("the retry delay is %v", delay)
		}
	})
}
