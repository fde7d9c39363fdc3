package checker

import (
	"testing"
	"time"
)

func TestFeedComplete_MissingEvents(t *testing.T) {
	event := func(at int, values ...string) Event {
		return Event{Bucket: "b", Key: "k", At: time.UnixMilli(int64(at)), T: time.Duration(10*at) * time.Millisecond, Values: values}
	}
	const replaced = "put a saw= ok\nput b saw=a ok\nfinal b"
	for name, c := range map[string]struct {
		script string
		events []Event
		want   Verdict
	}{
		"one event per change":           {replaced, []Event{event(1, "a"), event(2, "b")}, Valid},
		"coalesced events":               {replaced, []Event{event(2, "b")}, Valid},
		"reordered events":               {replaced, []Event{event(2, "b"), event(1, "a")}, Valid},
		"last change is missing":         {replaced, []Event{event(1, "a")}, Invalid},
		"no events":                      {replaced, nil, Invalid},
		"one of two siblings is missing": {"put a saw= ok\nput b saw= ok\nfinal a,b", []Event{event(1, "a")}, Invalid},
		"delete with an event":           {"put a saw= ok\ndelete d saw=a ok\nfinal", []Event{event(1, "a"), event(2)}, Valid},
		"delete without an event":        {"put a saw= ok\ndelete d saw=a ok\nfinal", []Event{event(1, "a")}, Invalid},
		"failed write without an event":  {"put a saw= ok\nput b saw=a fail\nfinal a", []Event{event(1, "a")}, Valid},
		"no acknowledged writes":         {"put a saw= fail\nfinal", nil, Unknown},
	} {
		if r := FeedComplete(parseScript(t, c.script), c.events); r.Valid != c.want {
			t.Errorf("%s: %v, want %s", name, r, c.want)
		}
	}
}
