package api

import (
	"log/slog"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/replication/admission"
)

// This file keeps the names that earlier releases exported.

// Deprecated: Use [ProtocolConn].
type Guest = ProtocolConn

// Deprecated: Use [ProtocolConn.Authorizer].
func (c *ProtocolConn) Judge(token string) func(request, bucket string, rights ...access.Right) error {
	return c.Authorizer(token)
}

// Deprecated: Use [ProtocolConn.NewReservation].
func (c *ProtocolConn) Room(u Use) *admission.Reservation { return c.NewReservation(u) }

// Deprecated: Use [ProtocolConn.RecordRequest].
func (c *ProtocolConn) Answered(request, result string) { c.RecordRequest(request, result) }

// Deprecated: Use [ProtocolConn.MarkIdle].
func (c *ProtocolConn) Rest() { c.MarkIdle() }

// Deprecated: Use [ProtocolConn.IsShuttingDown].
func (c *ProtocolConn) Leaves() bool { return c.IsShuttingDown() }

// Deprecated: Use [ReceiveBudget].
const Coming = ReceiveBudget

// Deprecated: Use [StoreBudget].
const Storing = StoreBudget

// Deprecated: Use [SendBudget].
const Going = SendBudget

// Deprecated: Use [Server.NewProtocolServer].
func (s *Server) NewForeign(protocol string, serve func(*ProtocolConn), tlsRequiredReply string, log *slog.Logger) *Front {
	return s.NewProtocolServer(protocol, serve, tlsRequiredReply, log)
}

// Deprecated: Use [HistoryReporter].
type Historian = HistoryReporter
