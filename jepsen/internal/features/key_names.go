package features

import (
	"fmt"
	"strconv"
)

// WithPartitionKeys is the trait that divides the shared keys among two or three partition keys. Otherwise each key is
// its own partition key, and has the position that it would have in an ordinary bucket.
const WithPartitionKeys = "partition keys"

const keyDigits = 4

// keyName returns the shared key with the given number. Keys sort by their numbers, so a short range lies within a
// partition key or crosses into the next.
func (c *Config) keyName(number int) string {
	prefix := "k"
	if c.Enabled[WithPartitionKeys] {
		keysPerPartitionKey := max(2, (c.Keys+2)/3)
		prefix = fmt.Sprintf("k%d/", number/keysPerPartitionKey)
	}
	return fmt.Sprintf("%s%0*d", prefix, keyDigits, number)
}

// keyNumber is the inverse of keyName.
func keyNumber(key string) int {
	number, err := strconv.Atoi(key[len(key)-keyDigits:])
	if err != nil {
		panic(err) // keyName made the key
	}
	return number
}
