package doctor

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// rule says how doctor reports a probe that fails on a node, or that returns different values on different nodes.
type rule struct {
	verdict Verdict
	fine    string // the message if the probe succeeds and all nodes agree
	differ  string // the words before the list of differing values
	advice  string
}

var rules = map[string]rule{
	probe.RaftPort: {
		verdict: Fail,
		fine:    "the running nodes reach each other",
		advice: "The node runs. Open this port to all nodes in the firewalls of both sides, or correct its --raft-addr " +
			"and --raft-advertise. If the error is about TLS, see the other findings.",
	},
	probe.APIAddress: {
		verdict: Warn,
		fine:    "the running nodes reach each other",
		advice: "Joining nodes, redirects and snipctl use this address. Open the port to all nodes, or correct " +
			"--http-advertise.",
	},
	probe.BackupStore: {
		verdict: Fail,
		fine:    "the nodes see the same backups",
		differ:  "the nodes don't see the same store",
		advice: "A restore may find an old state, or none. Check that the store is up. Give all nodes access to one " +
			"bucket, or mount one shared folder on all of them. Then run `snipctl backup create`.",
	},
	probe.BackupFiles: {
		verdict: Fail,
		fine:    "none is known to be missing from the newest backup",
		advice:  "It can't be restored. Run `snipctl backup create`, and stop whatever deletes files from the store.",
	},
	probe.BackupLog: {
		verdict: Fail,
		fine:    "no entry is known to be missing since the newest backup",
		advice: "A new backup makes all later points in time restorable. The schedule makes one as soon as it " +
			"reaches the store. If this lasts, run `snipctl backup create`.",
	},
	probe.DataFiles: {
		verdict: Fail,
		fine:    "the files that the nodes have open exist",
		advice: "The node loses these files when it stops. First run `snipctl backup create`, and stop whatever " +
			"deleted them. Then, one node at a time: stop it, empty its data directory, start it, and run " +
			"`snipctl wait`. A node without peers must be restored from that backup.",
	},
	probe.Folder: {
		verdict: Fail,
		fine:    "the nodes can write to their folders",
		advice:  "Put the folder back, mount it read-write, or give it to the user that runs the node.",
	},
	probe.Authority: {
		verdict: Warn,
		fine:    "the nodes trust the same CA",
		differ:  "the nodes have different CAs",
		advice: "Certificates of every CA in a node's ca.crt work there. Finish \"Replace the CA\" in the manual's " +
			"CERTIFICATES.md, and copy the files of each step to all nodes.",
	},
	probe.Access: {
		verdict: Warn,
		fine:    "tokens protect the nodes that listen beyond loopback",
		advice: "Unless you trust all who can reach these nodes, restart them with --root-token-file, or run " +
			"`snipctl token create --role admin`.",
	},
	probe.LocalUsers: {
		verdict: Warn,
		fine:    "the nodes keep their machines' other users away",
		advice: "Unless you trust these users, restart the nodes with --certs-dir. Tokens alone leave the Raft port " +
			"open to them.",
	},
	probe.Token: {
		verdict: Warn,
		fine:    "none in use is about to expire",
		advice: "Give the application a new token from `snipctl token create`; `snipctl token list` shows the role " +
			"and scope. Then revoke the old one, which ends this warning.",
	},
	probe.Setting: {
		verdict: Warn,
		fine:    "the nodes agree where they must",
		differ:  "the nodes differ",
		advice:  "Give all nodes the same value, and restart those that change, one at a time.",
	},
	probe.SettingsFile: {
		verdict: Warn,
		fine:    "no change waits for a restart",
		advice: "Undo the change, or restart the nodes one at a time, with `snipctl wait` after each. A node with " +
			"another data-dir starts empty.",
	},
	probe.NextStart: {
		verdict: Fail,
		fine:    "settings and certificates can be loaded",
		advice:  "The node runs with what it loaded earlier, but won't work after a restart. Correct its files first.",
	},
	probe.ModelServer: {
		verdict: Fail,
		fine:    "the nodes get responses",
		advice:  "Check that the server runs, the node's URL, model and key for it, and the account's credit.",
	},
	probe.RateLimit: {
		verdict: Warn,
		fine:    "none has lasted minutes",
		advice:  "Look at the account's credit and quotas at the provider. Texts get their vectors once the limit ends.",
	},
	probe.Vectors: {
		verdict: Fail,
		fine:    "none is known to differ from what its model server makes now",
		advice: "Searches by meaning rank wrongly: the server's weights or the embedder's document_prefix have " +
			"changed. Undo that and restart the nodes, or run `snipctl collection reembed` for each collection of " +
			"this embedder.",
	},
}

// laterRule applies to probes that this snipctl doesn't know, because a later release has added them.
var laterRule = rule{verdict: Warn, fine: "no problem", differ: "the nodes differ", advice: "See the nodes' logs."}

// topic identifies what a probe has examined, so that several nodes' observations of it can be compared.
type topic struct{ subject, peer string }

// nodesBy maps a value or an error message to the ids of the nodes that have reported it.
type nodesBy map[string][]string

func (n nodesBy) String() string {
	var parts []string
	for text, ids := range n {
		parts = append(parts, strings.Join(slices.Sorted(slices.Values(ids)), ", ")+": "+text)
	}
	slices.Sort(parts)
	return strings.Join(parts, "; ")
}

// tally has the observations of one topic.
type tally struct {
	topic
	values, errors nodesBy
	// definite is true if some error is not a timeout.
	definite bool
}

// Compare judges the nodes' reports: no probe may fail, and all nodes must get the same values. It ignores probes of a
// peer that is listed as unreachable in nodes, because the function Nodes already reports that peer.
func Compare(reports []wire.Report, nodes []wire.NodeStatus) (checks []Check) {
	running := map[string]bool{}
	for _, n := range nodes {
		running[n.ID] = n.Reachable
	}
	byName := map[string][]*tally{}
	for _, report := range reports {
		for _, o := range report.Observations {
			if o.Peer == "" || running[o.Peer] {
				byName[o.Name] = count(byName[o.Name], report.Node, o)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		r := cmp.Or(rules[name], laterRule)
		var found []Check
		for _, t := range byName[name] {
			found = append(found, t.judge(name, r)...)
		}
		if len(found) == 0 {
			found = []Check{NewCheck(name, "cluster", OK, r.fine, "")}
		}
		checks = append(checks, found...)
	}
	return checks
}

// count adds a node's observation to the tally of its topic.
func count(all []*tally, node string, o wire.Observation) []*tally {
	about := topic{subject: o.Subject, peer: o.Peer}
	at := slices.IndexFunc(all, func(t *tally) bool { return t.topic == about })
	if at < 0 {
		at = len(all)
		all = append(all, &tally{topic: about, values: nodesBy{}, errors: nodesBy{}})
	}
	t := all[at]
	if o.Value != "" {
		t.values[o.Value] = append(t.values[o.Value], node)
	}
	if o.Error != "" {
		t.errors[o.Error] = append(t.errors[o.Error], node)
		t.definite = t.definite || !o.TimedOut
	}
	return all
}

func (t *tally) judge(name string, r rule) (checks []Check) {
	if t.peer != "" && len(t.errors) > 0 {
		found := fmt.Sprintf("%s can't be reached from %s", t.subject, t.errors)
		return []Check{NewCheck(name, t.peer, r.verdict, found, r.advice)}
	}
	prefix := ""
	if t.subject != "" {
		prefix = t.subject + ": "
	}
	if len(t.values) > 1 {
		found := fmt.Sprintf("%s%s (%s)", prefix, r.differ, t.values)
		checks = append(checks, NewCheck(name, "cluster", r.verdict, found, r.advice))
	}
	verdict := r.verdict
	// Timeouts alone are only a warning, because a store or a model server may just be slow.
	if !t.definite {
		verdict = Warn
	}
	for _, text := range slices.Sorted(maps.Keys(t.errors)) {
		checks = append(checks, NewCheck(name, strings.Join(t.errors[text], ","), verdict, prefix+text, r.advice))
	}
	return checks
}

// ReportOfStatus derives a report from a node's status. A node collects its status through the other nodes' Raft ports,
// so each unreachable node counts as a failed probe of that port. This is the fallback if the real report is
// unavailable: that request needs an administrator's token.
func ReportOfStatus(node string, s *wire.Status) wire.Report {
	report := wire.Report{Node: node}
	for _, n := range probe.Nodes(s) {
		if !n.Reachable {
			report.Observations = append(report.Observations, wire.Observation{
				Name: probe.RaftPort, Subject: n.RaftAddr, Peer: n.ID, Error: strings.Join(n.Errors, "; "),
			})
		}
	}
	return report
}

// CutOff returns the nodes whose Raft port a leader can't reach.
func CutOff(reports []wire.Report, leader string) (ids []string) {
	for _, report := range reports {
		for _, o := range report.Observations {
			if report.Node == leader && o.Name == probe.RaftPort && o.Error != "" {
				ids = append(ids, o.Peer)
			}
		}
	}
	return ids
}
