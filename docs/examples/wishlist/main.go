// Wishlist is the program of the tutorial in docs/embedding.md. It embeds a node, and reads commands from its standard
// input: "add USER ITEM", "show USER" and "members".
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

const (
	commandTimeout = 10 * time.Second
	drainTimeout   = 10 * time.Second
)

func main() {
	dir, options := parseFlags(os.Args[1:])
	if err := run(context.Background(), dir, options); err != nil {
		slog.Error("wishlist failed", "error", err)
		os.Exit(1) //nolint:forbidigo // this is a command
	}
}

func parseFlags(args []string) (dir string, options henge.Options) {
	options.AutoManage = true

	flags := flag.NewFlagSet("wishlist", flag.ExitOnError)
	flags.StringVar(&dir, "data", "", "data directory")
	flags.StringVar(&options.Name, "name", "", "name of this node")
	flags.StringVar(&options.RPC, "rpc", "", "address for requests from other nodes")
	flags.StringVar(&options.Gossip, "gossip", "", "address for gossip")
	flags.StringVar(&options.SecretFile, "secret-file", "", "file with the cluster secret, for addresses beyond loopback")
	flags.Func("join", "gossip address of another node; may be repeated", func(addr string) error {
		options.Join = append(options.Join, addr)
		return nil
	})
	_ = flags.Parse(args) // exits on an error
	return dir, options
}

func run(ctx context.Context, dir string, options henge.Options) error {
	node, err := openNode(ctx, dir, options)
	if err != nil {
		return err
	}
	return errors.Join(readCommands(ctx, node, os.Stdin, os.Stdout), closeNode(ctx, node))
}

func openNode(ctx context.Context, dir string, options henge.Options) (*henge.Node, error) {
	node, err := henge.Open(ctx, dir, options)
	if err != nil {
		return nil, err
	}
	if err := node.Ready(ctx); err != nil {
		return nil, errors.Join(err, node.Close())
	}

	settings := henge.BucketSettings{Linearizable: true}
	if _, err := node.OpenBucket(ctx, "wishes", settings); err != nil {
		return nil, errors.Join(err, node.Close())
	}
	return node, nil
}

func closeNode(ctx context.Context, node *henge.Node) error {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	return errors.Join(node.Drain(ctx), node.Close())
}

// readCommands executes one command per line until the input ends. A failed command does not end the program.
func readCommands(ctx context.Context, node *henge.Node, in io.Reader, out io.Writer) error {
	lines := bufio.NewScanner(in)
	reply := "ready"
	for {
		if _, err := fmt.Fprintf(out, "%s\n> ", reply); err != nil {
			return err
		}
		if !lines.Scan() {
			return lines.Err()
		}

		var err error
		reply, err = execute(ctx, node, strings.Fields(lines.Text()))
		if err != nil {
			reply = "error: " + err.Error()
		}
	}
}

func execute(ctx context.Context, node *henge.Node, words []string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	lists := kv.JSON[wishList]{Bucket: node.Bucket("wishes")}
	switch {
	case len(words) == 3 && words[0] == "add":
		return addWish(ctx, lists, words[1], words[2])
	case len(words) == 2 && words[0] == "show":
		return showWishes(ctx, lists, words[1])
	case len(words) == 1 && words[0] == "members":
		return listMembers(node), nil
	}
	return "", errors.New(`unknown command: want "add USER ITEM", "show USER" or "members"`)
}

type wishList struct {
	Items []string `json:"items"`
}

func addWish(ctx context.Context, lists kv.JSON[wishList], user, item string) (string, error) {
	receipt, err := lists.UpdateWith(ctx, user, kv.UpdateOptions{}, func(list wishList, _ bool) (wishList, error) {
		list.Items = append(list.Items, item)
		return list, nil
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("stored on %d of %d replicas", receipt.Acks, receipt.Replicas), nil
}

func showWishes(ctx context.Context, lists kv.JSON[wishList], user string) (string, error) {
	list, err := lists.Read(ctx, user)
	if henge.IsAbsent(err) {
		return "no wishes", nil
	}
	return strings.Join(list.Value.Items, ", "), err
}

func listMembers(node *henge.Node) string {
	layout := node.Layout()
	var names []string
	for _, member := range layout.Nodes {
		names = append(names, member.Name)
	}
	slices.Sort(names)

	if layout.Change != nil {
		names = append(names, "(rebalancing)")
	}
	return strings.Join(names, " ")
}
