// Package link models network faults as a table that determines which packets between
// two nodes are dropped, delayed or duplicated.
//
// Package nemesis updates the Table, and package tap consults it for every frame that it forwards between network
// namespaces.
//
//	nemesis ── Set(n1 → n3, cut) ──▶ Table ◀── Fate(n1 → n3) ── tap
//
// Links are directed, so a partition can be asymmetric.
package link
