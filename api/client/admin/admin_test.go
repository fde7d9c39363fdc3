package admin_test

import (
	"context"
	"fmt"
	"log"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/client/admin"
	"github.com/hengedb/henge/ring/secret"
)

// A program that has the cluster secret creates a token for an application.
func ExampleNew() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	text := []byte(secret.New()) // normally read from the cluster's secret file
	node, err := henge.OpenInMemory(ctx, henge.Options{HTTP: "127.0.0.1:0", Secret: text})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	c, err := admin.New(text, client.Options{URLs: []string{"https://" + node.Addrs().HTTP}})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	token, err := c.CreateToken(ctx, "shop", client.TokenChange{Rights: []client.Grant{{Bucket: "carts", Can: []string{"read", "write"}}}, TTL: "2160h"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(token.Name)
	// Output: shop
}

func TestApply_NoTokenOverHTTP(t *testing.T) {
	text := []byte(secret.New())
	for url, sent := range map[string]bool{"http://127.0.0.1:7420": false, "https://127.0.0.1:7420": true, "127.0.0.1:7420": true} {
		o := client.Options{URLs: []string{"https://127.0.0.1:7430", url}}
		if err := admin.Apply(text, &o); err != nil {
			t.Fatal(err)
		}
		if (o.TokenNow != nil) != sent || o.Roots == nil {
			t.Errorf("%s: token %v, want %v", url, o.TokenNow != nil, sent)
		}
	}
	if _, err := admin.New([]byte("abc"), client.Options{}); err == nil || !strings.Contains(err.Error(), "hexadecimal") {
		t.Errorf("invalid secret: %v", err)
	}
}
