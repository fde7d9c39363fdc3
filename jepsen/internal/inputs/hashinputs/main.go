// Command hashinputs hashes the inputs of the steps of .ci/run, in the working tree whose root is the working directory.
//
// It reads lines of the form "STEP SELECTOR...", and prints "STEP HASH" for each. Its arguments are settings that the
// hashes include. With -list, it prints "STEP FILE" for each input instead. Package inputs defines the selectors.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/hengedb/henge/jepsen/internal/inputs"
)

func main() {
	list := flag.Bool("list", false, "print the files instead of their hash")
	flag.Parse()

	describe := func(tree *inputs.Tree, files []string) ([]string, error) {
		if *list {
			return files, nil
		}
		hash, err := tree.Hash(files, flag.Args()...)
		return []string{hash}, err
	}

	if err := describeSteps(describe); err != nil {
		fmt.Fprintln(os.Stderr, "hashinputs:", err)
		os.Exit(1) //nolint:forbidigo // this is a command
	}
}

func describeSteps(describe func(*inputs.Tree, []string) ([]string, error)) error {
	tree, err := inputs.Load(context.Background(), ".")
	if err != nil {
		return err
	}
	steps, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}

	for line := range strings.Lines(string(steps)) {
		step, selectors, _ := strings.Cut(line, " ")
		files, err := tree.Select(strings.Fields(selectors)...)
		if err != nil {
			return fmt.Errorf("step %s: %w", step, err)
		}

		results, err := describe(tree, files)
		if err != nil {
			return fmt.Errorf("step %s: %w", step, err)
		}
		for _, result := range results {
			if _, err := fmt.Fprintln(os.Stdout, step, result); err != nil {
				return err
			}
		}
	}
	return nil
}
