package otlp

import (
	"log/slog"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/hengedb/henge/replication/trace"
)

// This file encodes the messages of opentelemetry-proto v1 by hand. A test in cmd/sidebyside decodes them with the
// official generated types.

// maxStringBytes is the length at which strings in a span, such as keys and errors, are truncated.
const maxStringBytes = 1 << 10

func appendUint(b []byte, field protowire.Number, n uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), n)
}

func appendTime(b []byte, field protowire.Number, nanos int64) []byte {
	return protowire.AppendFixed64(protowire.AppendTag(b, field, protowire.Fixed64Type), uint64(nanos))
}

// appendBytes appends a length-delimited field: bytes or an embedded message.
func appendBytes(b []byte, field protowire.Number, value []byte) []byte {
	return protowire.AppendBytes(protowire.AppendTag(b, field, protowire.BytesType), value)
}

// appendString appends a string field, truncated to maxStringBytes. It replaces invalid UTF-8, which protobuf decoders
// reject.
func appendString(b []byte, field protowire.Number, value string) []byte {
	return appendBytes(b, field, []byte(strings.ToValidUTF8(value[:min(len(value), maxStringBytes)], "\uFFFD")))
}

// encodeRequest encodes an ExportTraceServiceRequest with the spans of one node.
func encodeRequest(node []slog.Attr, spans []trace.Span) []byte {
	resource := appendBytes(nil, 1, appendAttributes(nil, 1, "", node))
	var scope []byte
	for i := range spans {
		scope = appendBytes(scope, 2, encodeSpan(&spans[i]))
	}
	return appendBytes(nil, 1, appendBytes(resource, 2, scope))
}

// encodeSpan encodes a Span message.
func encodeSpan(s *trace.Span) []byte {
	b := appendBytes(appendBytes(nil, 1, s.Trace[:]), 2, s.ID[:])
	if s.Parent != [8]byte{} {
		b = appendBytes(b, 4, s.Parent[:])
	}
	b = appendUint(appendString(b, 5, s.Name), 6, uint64(s.Kind)+1)
	b = appendTime(appendTime(b, 7, s.Start.UnixNano()), 8, s.End.UnixNano())
	b = appendAttributes(b, 9, "", s.Facts)
	if s.Err != "" {
		const failed = 2
		b = appendBytes(b, 15, appendUint(appendString(nil, 2, s.Err), 3, failed))
	}
	return b
}

// appendAttributes appends a KeyValue message for each attribute. Groups are flattened into dotted keys.
func appendAttributes(b []byte, field protowire.Number, group string, attrs []slog.Attr) []byte {
	for _, attr := range attrs {
		if attr.Value.Kind() == slog.KindGroup {
			b = appendAttributes(b, field, group+attr.Key+".", attr.Value.Group())
			continue
		}
		var value []byte // an AnyValue message
		if attr.Value.Kind() == slog.KindInt64 {
			value = appendUint(nil, 3, uint64(attr.Value.Int64()))
		} else {
			value = appendString(nil, 1, attr.Value.String())
		}
		b = appendBytes(b, field, appendBytes(appendString(nil, 1, group+attr.Key), 2, value))
	}
	return b
}

// decodePartialSuccess returns the number of rejected spans in an ExportTraceServiceResponse, and the collector's
// reason or warning. Like absent fields, malformed ones have their zero value, because the status already means success.
func decodePartialSuccess(response []byte) (rejected uint64, reason string) {
	partial, _ := protowire.ConsumeBytes(findField(response, 1, protowire.BytesType))
	rejected, _ = protowire.ConsumeVarint(findField(partial, 1, protowire.VarintType))
	reason, _ = protowire.ConsumeString(findField(partial, 2, protowire.BytesType))
	return rejected, reason
}

// findField returns the encoded value of a message's field, or nil.
func findField(message []byte, field protowire.Number, wireType protowire.Type) []byte {
	for {
		number, typ, size := protowire.ConsumeField(message)
		if size < 0 {
			return nil
		}
		if number == field && typ == wireType {
			return message[protowire.SizeTag(field):size]
		}
		message = message[size:]
	}
}
