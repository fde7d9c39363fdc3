// Package libraries tests rate limiters and locks from the Redis ecosystem, unchanged, against three henge processes.
// It is a separate module, so that these libraries are no dependency of Henge. The tests need Linux.
//
//	apt-get install php-cli php-redis php-laravel-framework python3-limits python3-redis
//	go test -v .
//
// The programs for Node.js, Python and PHP are in testdata. Each is skipped without npm, or without its Debian packages.
// HENGE_PYTHON selects another interpreter than Debian's. Network partitions need root.
package libraries
