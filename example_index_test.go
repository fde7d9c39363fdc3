package henge_test

import (
	"context"
	"fmt"
	"log"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
)

func ExampleNode_EnsureIndex() {
	ctx := context.Background()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()

	type Order struct {
		Status string `json:"status"`
		Total  int    `json:"total"`
	}
	orders := kv.JSON[Order]{Bucket: node.Bucket("orders")}
	for key, order := range map[string]Order{"a": {"open", 120}, "b": {"paid", 50}, "c": {"open", 35}, "d": {"open", 9}} {
		if _, err := orders.Create(ctx, key, order); err != nil {
			log.Fatal(err)
		}
	}

	if err := node.EnsureIndex(ctx, "orders", "by-status", "status", "total:number"); err != nil {
		log.Fatal(err)
	}
	open := &henge.Query{Index: "by-status", Equal: []any{"open"}, From: 10}
	for order, err := range orders.Scan(ctx, henge.ScanOptions{Query: open}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(order.Key, order.Value.Total)
	}
	// Output:
	// c 35
	// a 120
}
