package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
)

// cancelableReader makes reads from stdin return when ctx is done. A blocked read on a terminal or pipe cannot be
// interrupted, so it runs in a goroutine that is abandoned.
type cancelableReader struct {
	ctx  context.Context // lives as long as the command
	in   io.Reader
	once sync.Once
	pipe *io.PipeReader
}

// Read implements io.Reader. Nothing is read from the source before the first call. Once ctx is done, it returns the
// context's cause.
func (s *cancelableReader) Read(p []byte) (int, error) {
	s.once.Do(func() {
		r, w := io.Pipe()
		s.pipe = r
		context.AfterFunc(s.ctx, func() { w.CloseWithError(context.Cause(s.ctx)) })
		go func() {
			_, err := io.Copy(w, s.in)
			w.CloseWithError(err)
		}()
	})
	return s.pipe.Read(p)
}

// checkCanPrompt rejects a command that would prompt in JSON mode, where the caller is a program. Call it before
// contacting the cluster.
func (a *app) checkCanPrompt(yes bool, command string) error {
	if !yes && a.format == output.JSON {
		return usageErrorf("%s requires confirmation: with --output json, add --yes", command)
	}
	return nil
}

// confirm asks the user a question, and returns an error unless the reply is one of the given words, ignoring case.
// It first names the cluster, which the command line may not show. With --yes it does not ask.
func (a *app) confirm(yes bool, command, question string, words ...string) error {
	if err := a.checkCanPrompt(yes, command); yes || err != nil {
		return err
	}
	if _, err := fmt.Fprint(a.std.err, output.Escape("cluster: "+a.cluster.describeURLs()+"\n"+question)); err != nil {
		return err
	}

	reply, err := bufio.NewReader(io.LimitReader(a.in, 1<<10)).ReadString('\n')
	if err != nil {
		a.notef("") // end the prompt's line
	}
	if errors.Is(err, exit.ErrInterrupted) {
		return err
	}

	reply = strings.TrimSpace(reply)
	if reply != "" && slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(w, reply) }) {
		return nil
	}
	return exit.With(exit.Failure, fmt.Errorf("aborted: the reply was not %s", words[0]))
}
