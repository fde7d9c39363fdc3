package must

import (
	"regexp"
	"strings"
)

var shellWord = regexp.MustCompile(`(?:'[^']*'|\\'|\S)+`)

// ShellWords splits a command that humanize.ShellCommand has quoted, such as one with a temporary directory whose path
// has spaces or backslashes.
func ShellWords(command string) []string {
	words := shellWord.FindAllString(command, -1)
	for i, word := range words {
		words[i] = strings.NewReplacer(`'\''`, "'", "'", "").Replace(word)
	}
	return words
}
