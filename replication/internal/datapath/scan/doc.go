// Package scan lists the keys of a bucket, and serves the queries of its secondary indexes.
//
// # Scans
//
// A scan in ring order reads one partition after another (scan.go). A scan in key order cannot do that, because
// consecutive keys are spread over all partitions. It reads each page from a set of nodes that together have R replicas
// of every partition, and merges their responses (key_order.go):
//
//	n1      a   c   d   │ g   k      truncated
//	n2      a   b   d   │            truncated, and the shortest
//	n3      b   c       │ h          complete
//	page    a  b  c  d  │            the next page begins after d
//
// Claim: with a majority for R, a scan includes every write that a majority of the primaries had acknowledged before
// the scan began. The two majorities share a replica, so it suffices that every key in the page's range has been
// requested from R replicas, which the first of these rules ensures:
//
//  1. A merged page ends where the shortest truncated response ends, in the direction of the scan, because the later
//     keys have not been read from R replicas.
//
//  2. A range includes its bound From and excludes its bound Before, so that adjacent ranges neither overlap nor leave
//     a gap.
//
//  3. A range delete (package kv) is a scan followed by one conditional delete per key, so it never removes a write
//     that a majority of the primaries acknowledged after the scan.
//
//  4. In a bucket with partition keys, the top bits of a key's ring position are those of its partition key, and there
//     are enough of them to decide the partition for any number of partitions. A scan reads only that partition if
//     every key that its prefix or range can select has the same partition key (partition_key.go).
//
// # Linearizable buckets
//
// A scan with values is the source of a backup, so it must not return a proposal that was never chosen (rule 7 of
// "Linearizable buckets" in package ballot). A row is therefore confirmed by a get, unless a majority has voted for it
// (register.go). While its partition moves, that takes a majority of both replica sets. Most rows need no get:
//
//   - A ballot identifies its value, so a page in key order needs the value from only one replica, and only the votes
//     from the others.
//   - A replica waits briefly for the fsync of the votes on its page. If that takes longer, it sends those objects
//     without their votes (protocol rule R2).
//   - An object that a replica has received by repair is no vote. The scan then requests the votes of the remaining
//     replicas before it resorts to a get, but does not depend on their responses (votes.go).
//
// # Indexes
//
// A query is a scan in key order over the entries of a secondary index (query.go). A term is the encoded fields of one
// value, and an entry is a term followed by the key (see package indexterm).
//
// A query can select several ranges of entries, because a condition applies both to the numbers and to the strings of a
// field without a type. Each replica derives those ranges from the conditions, and merges them into one page.
//
// Entries only nominate keys, and the key's value decides whether it is listed. A surplus entry therefore costs only
// time, until a query removes it, whereas a missing one causes a wrong result. Package storage keeps rules 1 to 4, so
// that no entry is missing. This package keeps rules 5 to 8, so that each matching key is listed exactly once.
//
//  1. In a complete index, every object has all its entries. A write adds the difference between the entries of the old
//     and the new object to its own batch. It needs the old value for that, so an overwrite cannot use the delta of a
//     unit. Ingestion and corruption repair make the entries durable before their sstable, and an ingestion is
//     abandoned if the definitions have changed meanwhile. Hints have no entries.
//
//  2. A later write must be able to derive an object's entries again in order to delete them. Entries therefore depend
//     on no clock, so that they cover expired siblings too, and an index keeps the rules of the format level at which
//     it was created.
//
//  3. An object that would have too many entries, or a document that is too large to render, has one overflow entry
//     instead, which bounds the batch of a write (law 7). Every query examines those objects.
//
//  4. A node starts to build an index once all writes that began without its definition have ended, and stores the
//     progress together with the entries. It serves no query before it has built the last page. A repair of the index's
//     blocks deletes the progress first. The index's ID includes the era of the cluster state, because a forced layout
//     can reinterpret objects.
//
//  5. The coordinator confirms a row with a strict read unless R replicas have returned it, because a replica without
//     the entry may have a later value that does not match. In a linearizable bucket, it uses a linearizable get unless
//     a majority has voted for the row.
//
//  6. A key is listed only at the first of its confirmed value's entries in the range. That removes keys that do not
//     match and keys that would be listed twice, and it needs no state, so a cursor works on every node.
//
//  7. In a range over an array, one value can have many entries, and reading it for each would take quadratic time. A
//     page therefore has one row per key, and later pages exclude the keys that the query has passed. If the confirmed
//     value's first entry comes later on the page than the key's row, the coordinator lists the key there, because a
//     merged document can lack the element that is first on every replica (array_range.go).
//
//  8. All pages of a query, and all replicas of a page, use one order. An equality such as 42 selects the ranges of the
//     number and of the string, which are merged by their later fields. Release 0.14.0 lists them one after another, and
//     could resume no merged query. The coordinator therefore merges only from formatlevel.NumberSpellings on, names the
//     order in each request and in each cursor, and continues a cursor in the order in which it was issued.
//
// # Limits
//
// A scan is not a snapshot, and may or may not include a write that is concurrent with it. Scans use no fallbacks, so
// they miss a write that only hints have.
//
// In a last-write-wins bucket, a put that only the other side of a network partition has stored loses against a range
// delete if it is older, as it would against any write.
//
// A partition key cannot be split over partitions, so only the application bounds its size.
//
// # Tests
//
// scan_test.go, key_order_test.go, key_order_cluster_test.go and range_test.go test scans, and linearizable_test.go and
// votes_test.go those of linearizable buckets. The files query*_test.go and array_range_test.go test queries. Rules 1 to 4
// of the indexes are tested in package storage, by secondary_test.go and index_model_test.go.
// silent_replica_test.go tests that a page does not wait for a node that it no longer needs.
//
// The tests inside the package need the build tag long; those in scan_test do not.
package scan
