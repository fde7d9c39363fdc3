package kv_test

import (
	"fmt"
	"log"

	"github.com/hengedb/henge/api/kv"
)

// Two siblings of a list become one, in which each member appears once.
func ExampleUnion() {
	merged, err := kv.Union([][]string{{"milk", "tea"}, {"bread", "milk"}})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(merged)
	// Output: [milk tea bread]
}
