package dev

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

func TestWelcome_Text(t *testing.T) {
	var nodes []NodeInfo
	for i, n := range planCluster(testOptions("/var/c")) {
		nodes = append(nodes, NodeInfo{Name: n.Name, PID: 100 + i, URL: n.URL(), Data: "/var/c/" + n.Name + "/data", Serve: "henge serve --name " + n.Name})
	}
	want, err := os.ReadFile("testdata/welcome.txt")
	if err != nil {
		t.Fatal(err)
	}
	if got := welcomeText(nodes, 7420, ""); got != string(want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// The console of a secure cluster opens with one click, but its token appears only in the text for a terminal.
func TestWelcome_ConsoleToken(t *testing.T) {
	ready := Event{Event: Ready, Base: 7420, Nodes: []NodeInfo{{TokenFile: "/c/dev.token"}}}
	if text := ready.formatText(); !strings.Contains(text, ":7423/\n  (it prompts for the token in /c/dev.token)\n") {
		t.Errorf("the text does not name the token's file:\n%s", text)
	}

	ready.consoleToken = "hunter2"
	if text := ready.formatText(); !strings.Contains(text, " http://127.0.0.1:7423/#token=hunter2\n") {
		t.Errorf("the link lacks the token:\n%s", text)
	}
	if raw, err := json.Marshal(ready); err != nil || strings.Contains(string(raw), "hunter2") {
		t.Errorf("the event is %s, %v; want no token", raw, err)
	}
}
