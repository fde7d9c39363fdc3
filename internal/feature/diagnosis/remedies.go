package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// addRemedies adds the operator's options. Harmless ones come before those that cannot be undone.
func (vb *verdictBuilder) addRemedies() {
	vb.adviseOnMissing(vb.adviseRestarts)
	vb.adviseNetwork()

	switch names := memberNames(vb.outages.wrongSecret); {
	case len(names) == 0:
	case vb.hasOutlierSecret():
		vb.addTodo("", "Copy the secret file of the other nodes to the machine of %s: the node reloads it within 10 seconds.", vb.local.Name)
	default:
		vb.addTodo("", "Copy the secret file of %s to the %s of %s: nodes reload it within 10 seconds.", vb.local.Name, humanize.Plural(len(names), "machine", "machines"), humanize.List(names))
	}
	vb.adviseGrayFailures()
	vb.adviseSecretMismatch()

	vb.adviseLayoutChanges()
	vb.adviseLowDisks()
}

// adviseRestarts names the ways in which missing members can return with their data.
func (vb *verdictBuilder) adviseRestarts() {
	var emptied, silent, stopped []string
	for _, m := range slices.Concat(vb.outages.down, vb.outages.unresponsive, vb.outages.wiped) {
		hasName := func(s request.Stranger) bool { return s.Name == m.Name }
		switch {
		case vb.isDeclaredLost(m): // adviseLostNodes explains how to replace it
		case slices.ContainsFunc(vb.local.Strangers, hasName): // it has started on an empty directory, possibly at a new address
			emptied = append(emptied, m.Name)
		case slices.Contains(vb.outages.unresponsive, m):
			silent = append(silent, m.Name)
		default:
			stopped = append(stopped, m.Name)
		}
	}

	if len(stopped) > 0 {
		vb.addTodo("", "Start %s again: %s will catch up on missed writes.", humanize.List(stopped), humanize.Plural(len(stopped), "it", "they"))
	}

	// A silent node may still have a process, which holds the lock on its directory, so that another cannot start.
	if n := len(silent); n > 0 {
		vb.addTodo("", "Check the %s of %s. Start a machine that is off. If the node's process is frozen or hung (state T or D in ps), "+
			"resume it, or kill it and start it again.", humanize.Plural(n, "machine", "machines"), humanize.List(silent))
		vb.addTodo("", "If %s %s running normally, fix the network between %s and %s.",
			humanize.List(silent), humanize.Plural(n, "is", "are"), humanize.Plural(n, "it", "them"), humanize.List(vb.reachableNames()))
	}

	for _, name := range emptied {
		vb.addTodo("", "Check that the data volume of %s is mounted and that --data is right. A restart on its old directory recovers it.", name)
	}
}

// isDeclaredLost reports whether "henge layout force" declared the member lost, and it has not been reinstated since.
// It is ring.State.IsLost for a status.
func (vb *verdictBuilder) isDeclaredLost(m request.MemberStatus) bool {
	f := vb.local.Forced
	if f == nil || m.Votes {
		return false
	}
	return slices.Contains(f.Lost, m.ID) && !slices.Contains(f.Returned, m.ID)
}

// adviseLayoutChanges explains how to replace or remove lost members, and how to add the nodes that wait.
func (vb *verdictBuilder) adviseLayoutChanges() {
	gone := slices.Concat(vb.outages.down, vb.outages.unresponsive)
	waiting := vb.checkNonMembers()
	if len(gone)+len(vb.outages.wiped) > 0 {
		vb.adviseOnMissing(func() { waiting = vb.adviseLostNodes(gone, waiting) })
	}
	vb.adviseAddNodes(waiting)
}

// groupBySecrets groups the names of the responding nodes by which cluster secrets they have.
func (vb *verdictBuilder) groupBySecrets() map[string][]string {
	names := make(map[string][]string)
	for _, n := range vb.Nodes {
		if n.Status != nil && n.Status.Secrets != "" {
			names[n.Status.Secrets] = append(names[n.Status.Secrets], n.Name)
		}
	}
	return names
}

// adviseSecretMismatch warns if nodes that can still communicate have different secret files, because a node that
// restarts with an outdated one is locked out.
func (vb *verdictBuilder) adviseSecretMismatch() {
	names := vb.groupBySecrets()
	if len(names) < 2 {
		return
	}
	var same []string
	for _, alike := range names {
		slices.Sort(alike)
		same = append(same, humanize.List(alike))
	}
	slices.Sort(same)
	vb.addTodo("", "The secret files of %s. Make them identical before you change them again.", strings.Join(same, " differ from those of "))
}

// checkNonMembers returns the live nodes that can be added to the cluster, and adds advice for those that cannot.
func (vb *verdictBuilder) checkNonMembers() (waiting []request.Stranger) {
	for _, s := range vb.local.Strangers {
		switch s.State {
		case request.StrangerWaits:
			waiting = append(waiting, s)
		case request.StrangerOld:
			vb.addTodo("", "%s waits to be added, but runs an older version: upgrade it first.", s.Name)
		case request.StrangerExpelled:
			vb.addTodo("", "%s was expelled but is still running: stop it. With an empty directory it can join as a new node.", s.Name)
		}
	}
	return waiting
}

// adviseLostNodes explains how to continue without members that are permanently lost or have lost their disks. The
// second argument lists the live nodes that have not been added to the cluster yet, and the result lists which of them
// the caller may still suggest adding.
func (vb *verdictBuilder) adviseLostNodes(gone []request.MemberStatus, waiting []request.Stranger) []request.Stranger {
	lost := slices.Concat(gone, vb.outages.wiped)
	voters, liveVoters := 0, 0
	for _, m := range vb.local.Members {
		voters += boolToInt(m.Votes)
		liveVoters += boolToInt(m.Votes && isUp(m))
	}

	var refs []string
	for _, m := range lost {
		refs = append(refs, vb.nodeArg(m.ID, m.Name))
	}
	ifLost := "If " + humanize.List(memberNames(lost)) + humanize.Plural(len(lost), " is", " are") + " permanently lost, "
	areDeclaredLost := !slices.ContainsFunc(lost, func(m request.MemberStatus) bool { return !vb.isDeclaredLost(m) })
	if areDeclaredLost {
		ifLost = humanize.List(memberNames(lost)) + humanize.Plural(len(lost), " was", " were") + " declared lost, so "
	}
	isExpulsionStaged := slices.ContainsFunc(vb.Layout.Staged, func(s request.LayoutStep) bool { return s.Expel })

	switch {
	case 2*liveVoters <= voters:
		vb.addReason("Layout, buckets, tokens and settings cannot be changed: %d of %d voters must agree.", voters/2+1, voters)
		vb.addTodo(humanize.ShellCommand("henge", "layout", "force", "--lost", strings.Join(refs, ",")),
			"%sforce a layout without %s. This can lose data; the command shows what is at risk and asks for confirmation.", ifLost, humanize.Plural(len(lost), "it", "them"))
	case vb.local.Changing:
		vb.adviseAmendments(lost, waiting)
	case len(vb.outages.wiped) > 0 && !isExpulsionStaged: // suggest rebuilding nodes with lost disks before replacing other nodes
		vb.adviseRebuild()
	case len(vb.Layout.Staged) > 0:
		vb.addTodo(withApply(vb.restageWithExpel(lost)), "Layout steps are staged but not applied. To review and apply them:")
	case len(waiting) >= len(gone):
		waiting = pairByName(gone, waiting)
		for i, ref := range refs {
			refs[i] = humanize.ShellCommand("henge", "layout", "stage", "replace", ref, vb.nodeArg(waiting[i].ID, waiting[i].Name), "--expel")
		}
		vb.addTodo(withApply(refs), "%sreplace %s:", ifLost, humanize.Plural(len(gone), "it with a waiting node", "them with waiting nodes"))
		return waiting[len(gone):]
	case len(vb.local.Members)-len(gone) >= vb.local.Replicas:
		for i, ref := range refs {
			refs[i] = humanize.ShellCommand("henge", "layout", "stage", "remove", ref, "--expel")
		}
		vb.addTodo(withApply(refs), "%smove the data to the remaining nodes:", ifLost)
	case areDeclaredLost:
		vb.addTodo("", "%sreplace %s the others, then check the status again.", ifLost,
			humanize.Plural(len(gone), "it: start a new node that joins", "them: start new nodes that join"))
	default:
		vb.addTodo("", "%sstart %s the others, then check the status again.", ifLost, humanize.Plural(len(gone), "a new node that joins", "new nodes that join"))
	}
	return nil
}

// pairByName reorders the waiting nodes so that one with the name of the member gone[i] is at index i.
func pairByName(gone []request.MemberStatus, waiting []request.Stranger) []request.Stranger {
	for i, m := range gone {
		if j := slices.IndexFunc(waiting, func(s request.Stranger) bool { return s.Name == m.Name }); j >= 0 {
			waiting[i], waiting[j] = waiting[j], waiting[i]
		}
	}
	return waiting
}

// adviseAmendments explains how to continue a layout change without the lost members that it waits for. The commands
// work in the order of their printing: each names a replacement if ring.State.Amended would otherwise reject it.
func (vb *verdictBuilder) adviseAmendments(lost []request.MemberStatus, waiting []request.Stranger) {
	staying := 0
	for _, m := range vb.local.Members {
		staying += boolToInt(m.Going == "")
	}

	// A cluster that is still growing towards its replication factor need only keep its number of replicas.
	minStaying := vb.local.Replicas
	if len(vb.Layout.Replicas) > 0 {
		minStaying = min(minStaying, len(vb.Layout.Replicas[0]))
	}

	const ifLost = "The layout change waits for %s. If it is permanently lost, "
	for _, m := range lost {
		if !m.Awaited {
			continue
		}
		staying -= boolToInt(m.Going == "")

		args := []string{"henge", "layout", "amend", vb.nodeArg(m.ID, m.Name)}
		newDisk := slices.IndexFunc(vb.local.Strangers, func(s request.Stranger) bool { return s.Former == m.ID })
		switch {
		case newDisk >= 0:
			args = append(args, "--with", vb.local.Strangers[newDisk].ID.String())
			staying++
		case staying >= minStaying:
		case len(waiting) > 0:
			args = append(args, "--with", vb.nodeArg(waiting[0].ID, waiting[0].Name))
			waiting = waiting[1:]
			staying++
		default:
			vb.addTodo("", ifLost+"start a new node that joins the others, then check the status again.", m.Name)
			continue
		}
		vb.addTodo(humanize.ShellCommand(args...), ifLost+"continue without it:", m.Name)
	}
}

// ReplaceCommand returns the command that stages the replacement of a permanently lost member.
func ReplaceCommand(lost, with ring.NodeID) string {
	return humanize.ShellCommand("henge", "layout", "stage", "replace", lost.String(), with.String(), "--expel")
}

// restageWithExpel returns the commands that add --expel to the staged removals and replacements of lost nodes. Without
// that flag, the rebalance would wait for those nodes to hand over their data.
func (vb *verdictBuilder) restageWithExpel(lost []request.MemberStatus) (commands []string) {
	for _, s := range vb.Layout.Staged {
		i := slices.IndexFunc(lost, func(m request.MemberStatus) bool { return m.Name == s.Node || m.ID.String() == s.Node })
		if i < 0 || s.Expel || s.Verb != ring.VerbRemove && s.Verb != ring.VerbReplace {
			continue
		}
		args := []string{"henge", "layout", "stage", string(s.Verb), vb.nodeArg(lost[i].ID, lost[i].Name)}
		if s.With != "" {
			args = append(args, s.With)
		}
		commands = append(commands, humanize.ShellCommand(append(args, "--expel")...))
	}
	return commands
}

// adviseRebuild explains how to rebuild the nodes that have lost their disks.
func (vb *verdictBuilder) adviseRebuild() {
	var names, commands []string
	for _, s := range vb.local.Strangers {
		if s.State == request.StrangerEmpty {
			names = append(names, s.Name)
			commands = append(commands, ReplaceCommand(s.Former, s.ID))
		}
	}
	vb.addTodo(withApply(commands), "If the data is permanently lost, rebuild the new %s of %s from the other replicas:", humanize.Plural(len(names), "disk", "disks"), humanize.List(names))
}

func (vb *verdictBuilder) adviseAddNodes(waiting []request.Stranger) {
	if len(waiting) == 0 || vb.local.Changing || vb.local.AutomaticMembership {
		return
	}
	var names, commands []string
	for _, s := range waiting {
		names = append(names, s.Name)
		commands = append(commands, humanize.ShellCommand("henge", "layout", "stage", "add", vb.nodeArg(s.ID, s.Name)))
	}
	vb.addTodo(withApply(commands), "%s %s to be added:", humanize.List(names), humanize.Plural(len(names), "waits", "wait"))
}

// withApply chains the staging commands and "henge layout apply" into one shell command.
func withApply(steps []string) string {
	return strings.Join(append(slices.Clone(steps), "henge layout apply"), " && ")
}

// nodeArg returns the command-line argument for a node: its name, or its ID if the name is ambiguous or could be
// misparsed.
func (vb *verdictBuilder) nodeArg(id ring.NodeID, name string) string {
	same := 0
	for _, m := range vb.local.Members {
		same += boolToInt(m.Name == name)
	}
	for _, s := range vb.local.Strangers {
		same += boolToInt(s.Name == name)
	}
	if same != 1 || name == "" || humanize.EscapeUnprintable(name) != name || strings.HasPrefix(name, "-") || strings.ContainsAny(name, ",&") {
		return id.String()
	}
	return name
}

// A disk is nearly full when less than a tenth of it is free. For large disks that threshold is capped at
// maxFreeThreshold.
const (
	minFreeDivisor   = 10
	maxFreeThreshold = 50 << 30
)

// adviseLowDisks warns about disks that are nearly full or forecast to fill, and says how to free space. Nodes whose
// free space is already below the watermark at which they reject puts get no warning, because they raise an alarm.
func (vb *verdictBuilder) adviseLowDisks() {
	var full []string
	for _, n := range vb.Nodes {
		if n.Status == nil || n.Status.Disk == nil {
			continue
		}

		d := n.Status.Disk
		isLow := d.FullIn > 0 || d.Free < max(min(d.Total/minFreeDivisor, maxFreeThreshold), 2*d.Mark)
		switch {
		case n.Status.Room != "" && isFilledByOthers(d):
			vb.addTodo("", "The disk of %s is full. %s", n.Name, describeOtherFiles(d))
		case n.Status.Room != "":
			full = append(full, n.Name)
			vb.adviseReclaim(n.Name, n.Status)
		case isLow && isFilledByOthers(d):
			vb.addTodo("", "The disk of %s %s %s", n.Name, describeLowDisk(d), describeOtherFiles(d))
		case isLow:
			vb.addTodo("", "The disk of %s %s Add a node, or delete data.", n.Name, describeLowDisk(d))
			vb.adviseReclaim(n.Name, n.Status)
		}
	}
	if len(full) > 0 {
		vb.addTodo("", "To free space on %s, delete keys or drop a bucket.", humanize.List(full))
	}
}

func describeLowDisk(d *request.Disk) string {
	space := fmt.Sprintf("%s of %s are free, and below %s it rejects puts.", request.Size(d.Free), request.Size(d.Total), request.Size(d.Mark))
	if d.FullIn > 0 {
		return "is filling up: " + space + " At the current growth rate, that is in about " + humanize.ApproxDuration(d.FullIn) + "."
	}
	return "is nearly full: " + space
}

// isFilledByOthers reports whether the node's store is less than a tenth of the used space, so that deleting keys would
// hardly help.
func isFilledByOthers(d *request.Disk) bool {
	return d.Store > 0 && d.Store < (d.Total-d.Free)/10
}

func describeOtherFiles(d *request.Disk) string {
	return fmt.Sprintf("The node's data is only %s of the %s in use, so remove other files, or give it a disk of its own.",
		request.Size(d.Store), request.Size(d.Total-d.Free))
}

// adviseReclaim reports the space that the largest buckets and deleted and expired values take on a node whose disk is low.
func (vb *verdictBuilder) adviseReclaim(name string, s *request.Status) {
	var largest []string
	for _, b := range s.LargestBuckets {
		largest = append(largest, b.Name+" ("+request.Size(b.Bytes).String()+")")
	}
	if largest != nil {
		vb.addTodo("", "The largest %s on %s: %s.", humanize.Plural(len(largest), "bucket", "buckets"), name, humanize.List(largest))
	}
	d := s.Deletes
	if d == nil {
		return
	}
	if d.ReclaimableBytes >= 1<<20 { // less would not help a low disk
		vb.addTodo("", "On %s, about %s of deleted and expired values are waiting to be reclaimed.", name, request.Size(d.ReclaimableBytes))
	}
	switch {
	case d.ExpiredBucket != "":
		vb.addTodo("henge bucket set "+d.ExpiredBucket+" --reclaim-early", "%s keeps %s of expired values for the grace period, "+
			"because no other replica can confirm its clock. If the clock is right, free them with:", name, request.Size(d.ExpiredBytes))
	case d.ExpiredBytes >= 1<<20:
		vb.addTodo("", "%s keeps %s of expired values until a majority of their replicas agree that they have expired.", name, request.Size(d.ExpiredBytes))
	}
}
