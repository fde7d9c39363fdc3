package api

import "log/slog"

// This file keeps the names that earlier releases exported.

// Deprecated: Use [ProtocolConn].
type Guest = ProtocolConn

// Deprecated: Use [Server.NewProtocolServer].
func (s *Server) NewForeign(protocol string, serve func(*ProtocolConn), tlsRequiredReply string, log *slog.Logger) *Front {
	return s.NewProtocolServer(protocol, serve, tlsRequiredReply, log)
}

// Deprecated: Use [HistoryReporter].
type Historian = HistoryReporter
