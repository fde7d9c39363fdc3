// Package diagnosis produces the verdict of "henge status": which keys are available, what is wrong, and which commands
// fix it. It is a pure function of the members' status and the layout, so the API, the CLI and the web console all show
// the same text.
//
//	availability.go   which partitions have a read or write quorum
//	outages.go        unreachable members, classified by cause
//	network.go        running members that some traffic does not reach
//	tolerance.go      what the failure of another node, or of a zone, would cost
//	remedies.go       advice, with commands that can be run as printed
package diagnosis
