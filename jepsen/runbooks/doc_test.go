// Package runbooks tests the manual's operating procedures, by running the commands from its pages on separate hosts.
//
// A host is a set of Linux namespaces with its own address, name, processes, /etc, /var and /usr/local/bin, so the
// commands run with their real paths and ports. The hosts are connected only to each other, by package tap. The tests
// supply what the manual leaves to the reader: they copy files, start and stop processes, confirm prompts, and replace
// the example addresses and placeholders.
//
// TestTools_SurviveNodeFaults also needs tofu and rclone, which ".ci/run programs" installs.
//
// Commands are found by their page and by what they contain, so the prose around them can change freely. HENGE_MANUAL
// selects another copy of the docs directory.
package runbooks
