package redis_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/api/redis/internal/script"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// Programs that are generated over the whole grammar of Lua have the same values and side effects, in the same order,
// in the interpreter and in a real redis-server. HENGE_SEED sets the seed, and HENGE_LUA_PROGRAMS their number.
func TestDifferential_Programs(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Setenv("LC_ALL", "C") // Redis compares strings in its locale
	reference := startRedis(t)
	count := must.Get(strconv.Atoi(cmp.Or(os.Getenv("HENGE_LUA_PROGRAMS"), "5000")))(t)
	seed, _ := seeds.Single()
	g := &programGenerator{rand.New(rand.NewPCG(seed, 2)), readGrammar(t, "testdata/programs.grammar")}
	frame := string(must.Get(os.ReadFile("testdata/programs.lua"))(t))

	differences, finished := 0, 0
	for i := range count {
		program := g.generate(script.MaxSourceBytes - len(frame))
		source, arg := strings.Replace(frame, "PROGRAM", program, 1), strconv.Itoa(i%2)

		// In virtual time, a busy machine cannot make a program reach the time limit.
		var got string
		synctest.Test(t, func(t *testing.T) { got = runProgram(t, source, arg) })
		want := reference.exchange(encodeArray([]string{"EVAL", source, "0", arg})).text
		reference.exchange(encodeArray([]string{"SCRIPT", "FLUSH"}))

		if strings.Contains(want, "finished ") {
			finished++
		}
		if got != want {
			t.Logf("seed %d, program %d:\n%s\nHenge: %q\nRedis: %q", seed, i, program, got, want)
			differences++
		}
		if differences == 20 {
			t.Fatalf("%d of the first %d programs differ", differences, i+1)
		}
	}

	t.Logf("%d programs were compared with Redis, of which %d ran to their end and %d differ; seed %d", count, finished, differences, seed)
	if differences > 0 || finished < count*3/4 {
		t.Error("want no difference, and three quarters of the programs to run to their end")
	}
}

// runProgram returns the string that a script returns, in the form of reply.text, or its error.
func runProgram(t *testing.T, source, arg string) string {
	engine := script.NewEngine()
	program, err := engine.Compile(t.Context(), source)
	if err != nil {
		return err.Error()
	}
	result, err := engine.Run(t.Context(), program, script.Input{Args: [][]byte{[]byte(arg)}})
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("$%s\r\n", result)
}

// readGrammar returns the alternatives of each nonterminal.
func readGrammar(t *testing.T, path string) map[string][]string {
	grammar := map[string][]string{}
	nonterminal := ""
	for line := range strings.SplitSeq(string(must.Get(os.ReadFile(path))(t)), "\n") {
		if alternatives, isIndented := strings.CutPrefix(line, "\t"); isIndented {
			grammar[nonterminal] = append(grammar[nonterminal], strings.Split(alternatives, " | ")...)
		} else {
			nonterminal = "<" + line + ">"
		}
	}
	return grammar
}

type programGenerator struct {
	*rand.Rand
	grammar map[string][]string
}

func (g *programGenerator) generate(maxBytes int) string {
	for {
		if program := g.expand("<program>", 5+g.IntN(7)); len(program) <= maxBytes {
			return strings.NewReplacer("NEWLINE", "\n", "NOTHING", "", "BREAK", "").Replace(program)
		}
	}
}

// expand returns a random derivation of a nonterminal, with up to depth levels of free choices.
func (g *programGenerator) expand(nonterminal string, depth int) string {
	alternatives := g.grammar[nonterminal]
	text := alternatives[g.IntN(len(alternatives))]
	if depth <= 0 && luaNonterminal.MatchString(text) {
		text = alternatives[0]
	}
	text = luaNonterminal.ReplaceAllStringFunc(text, func(inner string) string { return g.expand(inner, depth-1) })

	// "break" and "..." are valid only in some contexts.
	switch {
	case nonterminal == "<loop>":
		return strings.ReplaceAll(text, "BREAK", "break")
	case nonterminal == "<fixedbody>":
		return strings.NewReplacer("...", "y", "arg.n, arg[1]", "y", "arg,", "y,").Replace(text)
	case nonterminal == "<body>", strings.HasPrefix(text, "log("):
		return strings.ReplaceAll(text, "BREAK", "")
	}
	return text
}
