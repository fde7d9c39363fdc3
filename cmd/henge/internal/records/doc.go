// Package records implements henge import and henge export: it decodes and encodes their file formats, loads records
// into a bucket, and verifies them. It streams its input, so memory use does not grow with file size. A malformed
// record is reported with its line number and skipped.
//
// # Formats
//
// Input is decompressed and converted to UTF-8 before it is parsed:
//
//	bytes ──> textReader ──> lookaheadBuffer ──> CSV rows or ──> records
//	          gzip, UTF-16                       JSON objects
//
// In JSON input, each object is a value. Objects may be one per line (NDJSON), span several lines, or be elements of an
// array:
//
//	{"Package":"zsh","Version":"5.9-4"}      --key Package: key zsh, value the object
//
// In CSV input, each row after the header becomes a JSON object whose fields are all strings:
//
//	Package,Version                          --key Package: key zsh,
//	zsh,5.9-4                                value {"Package":"zsh","Version":"5.9-4"}
//
// The export format stores key, value and metadata separately. The value is in exactly one of the fields json, value
// and base64. Only compact JSON goes into json, so that every value round-trips byte for byte. Binary values, and long
// strings that would need many escapes, go into base64:
//
//	{"key":"zsh","json":{"Version":"5.9-4"},"content_type":"application/json"}
//	{"key":"motd","value":"hello\n","content_type":"text/plain","meta":{"by":"ops"}}
//	{"key_base64":"/w==","base64":"AAECAw==","content_type":"application/octet-stream"}
//	{"key":"cart","siblings":[{"id":"...","value":"a"},{"id":"...","value":"b"}]}
//
// A key is exported with all its siblings. On import, equal siblings collapse into one value, and different ones are
// written as siblings again.
//
// Convert rewrites an export as CSV or NDJSON for other programs.
//
// # Import
//
// Import writes records concurrently, and Verify can read them back afterwards.
//
//	decoder ──> hash of key ──> worker 1 ── put, with retries ──> Tally, Ledger
//	                            worker 2 ──        ...
//	                            worker n ──
//
// All records with the same key go to the same worker, so they are written in input order and the last one wins. A
// retry reuses the put's operation ID, so the cluster applies it only once. Each run uses new IDs, so running an import
// again rewrites every record and overwrites changes made in between. The workers' small puts share batches.
package records
