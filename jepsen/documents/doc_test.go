// Package documents compares whole nodes with a model of docs/documents.md, on random histories without faults. The model
// was written from the manual and not from the implementation, so change it only together with the manual. Its rules are:
//
//   - A put with a context writes the fields that its client has changed since its read or its last put, and leaves all
//     others as they are. Of concurrent values the later one is shown, and a removal or a null loses against any.
//   - The receipt of such a put has a context. That of any put has an ETag if and only if the document is what was put.
//   - Every other write behaves as on a single server.
//   - A TTL is the document's or that of the fields written, as in the scope auto.
//
// Every departure from them is an exception, which quotes the manual.
//
// In a history, three clients work on one key while time passes and nodes restart. After each write and each pause, a get
// must return the model's document and expiry. Many histories share a cluster, and one that differs is shrunk and printed.
//
//	HENGE_LONG=1 go test -v ./jepsen/documents -run Random   2,000 histories, with counts of writes and exceptions
//	HENGE_SEED=7 go test -v ./jepsen/documents -run Random   one history, with all its calls
//
// The histories leave out edits with a context, updates with several edits, merge patches other than renewals, and the
// scopes field and document.
package documents
