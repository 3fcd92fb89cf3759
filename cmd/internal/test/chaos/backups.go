package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The faults in this file are backups and recoveries while clients write, including an operator's mistakes.

// restoreMember restores a backup onto the lost disk of a member, and starts it without --join. It must refuse its
// very first write. The copy has the member's Raft address, but its API is elsewhere: the checkers would take its log
// index for one of the cluster.
func (r *Run) restoreMember(p Planned) {
	time.Sleep(p.Hold) // build up leader uptime: of two copies, the one with less of it is fenced
	store := "file://" + r.tb.TempDir()
	if _, err := r.snipctl(r.nodes, "backup", "create", "--to", store); err != nil {
		r.violate("progress", "", "%v", err)
		return
	}
	n := r.one(p, slices.DeleteFunc(r.mortals(), func(n *proctest.Node) bool { return n == r.leader() }))
	r.note("restore a backup as %s, and start it without --join", n.ID)
	n.Kill()
	r.compareLog(n)
	n.Wipe()
	restore := exec.Command(proctest.Binary(r.tb, "snipdb", r.tags...), "restore",
		"--from", store, "--data-dir", n.Dir, "--node-id", n.ID)
	if out, err := restore.CombinedOutput(); err != nil {
		r.violate("progress", "", "the backup can't be restored: %v: %s", err, out)
	} else {
		r.checkAvailableDuring("a copy ran at a member's address", func() {
			n.StartWithoutJoin("--http-addr", r.extra.HTTPAddr)
			if err := proctest.Until(recoverWait, r.copyRefusesWrites); err != nil {
				r.violate("progress", "", "%s is a copy of the cluster: %v", n.ID, err)
			}
		})
		n.Kill()
	}
	n.Wipe()
	r.start(n)
}

// copyRefusesWrites sends a write to the copy, which must not acknowledge it. It returns an error until the copy has
// responded.
func (r *Run) copyRefusesWrites() error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	response, err := r.extra.Do(ctx, http.MethodPut, "/v1/collections/copy/docs/d", map[string]any{"content": "x"})
	if err != nil {
		return err
	}
	if response.Status != http.StatusServiceUnavailable || !strings.Contains(string(response.Body), "the same data") {
		r.violate("durability", "", "a restored member responds to a write with %d %s", response.Status, response.Body)
	}
	return nil
}

// longShardFaults returns the slow faults for a cluster of several shards: a shard's recovery, a purge, a backup and a
// model change. They need all nodes, so they never begin during another fault.
func longShardFaults(o Options) []shardFault {
	if o.isDefaultRound() {
		return nil // they take too long for a short run, unless it names them
	}
	return []shardFault{
		{"recover_shard", (*shardRun).recoverShard},
		{"purge", (*shardRun).purge},
		{"back_up", (*shardRun).backUp},
		{"change_model", (*shardRun).changeModel},
	}
}

// command runs snipdb or snipctl, which must succeed, and returns its output.
func (r *shardRun) command(program string, args ...string) []byte {
	r.tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), commandWait)
	defer cancel()
	binary := proctest.Binary(r.tb, "snipdb", "failpoints")
	if program == "snipctl" {
		binary = proctest.Binary(r.tb, program)
		args = append(connectionFlags(r.cluster, r.nodes), args...)
	}
	cmd := exec.CommandContext(ctx, binary, args...)
	var failure strings.Builder
	cmd.Stderr = &failure
	out, err := cmd.Output()
	if err != nil {
		r.tb.Fatalf("%s %s: %v: %s%s", program, strings.Join(args, " "), err, out, failure.String())
	}
	return out
}

// backUp requests a backup at any node, as a job does that knows nothing of shards, and another with snipctl. After
// pruning, what is left must restore in all shards.
func (r *shardRun) backUp() {
	dir := r.tb.TempDir()
	store := "file://" + filepath.Join(dir, "store")
	n := r.one(r.nodes)
	var task wire.BackupTask
	n.Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/backup", wire.BackupInput{To: store}, nil)
	proctest.Eventually(r.tb, "the backup ends", func() error {
		n.Must(http.StatusOK, http.MethodGet, "/v1/cluster/backup", nil, &task)
		if task.Status == wire.BackupRunning {
			return errors.New("it is running")
		}
		return nil
	})
	if task.Status != wire.BackupOK || len(task.Backups) != len(r.shards) {
		r.tb.Fatalf("a backup at %s: %+v", n.ID, task)
	}
	r.command("snipctl", "backup", "create", "--to", store)
	r.command("snipctl", "backup", "prune", "--to", store, "--keep", "2")
	r.command("snipctl", "backup", "verify", "--to", store)
	for _, b := range task.Backups {
		r.command("snipdb", "restore", "--from", store, "--cluster", b.ClusterID, "--backup", b.ID,
			"--data-dir", filepath.Join(dir, b.Shard), "--node-id", "r")
	}
}

// recoverShard kills all nodes of a shard, and recovers the shard from the node with the newest log, as the runbook
// says. That node has every acknowledged write, so the rebuild of the id index must change nothing that clients see.
//
// It spares the default shard, whose recovery changes the cluster's id and so ends the clients' sessions.
func (r *shardRun) recoverShard() {
	defer r.load.AllowResets()()
	nodes := r.shards[1+r.random.IntN(len(r.shards)-1)]
	for _, n := range nodes {
		n.Kill()
	}
	var newest *proctest.Node
	var last Entry
	for _, n := range nodes {
		var log entriesOf
		out := r.command("snipdb", "inspect-log", "--data-dir", n.Dir, "-o", "json")
		if err := json.Unmarshal(out, &log); err != nil {
			r.tb.Fatal(err)
		}
		for _, e := range log.Entries {
			// Logs are compared as in a Raft election: by term, and then by index.
			isNewer := e.Term > last.Term || e.Term == last.Term && e.Index > last.Index
			if isNewer {
				newest = n
				last = e
			}
		}
	}
	r.command("snipdb", "recover", "--data-dir", newest.Dir)
	newest.Start()
	newest.WaitReady()
	for _, n := range nodes {
		if n != newest {
			n.Wipe()
			n.Start()
		}
	}
	r.cluster.WaitReady()
	r.command("snipctl", "wait", "--nodes", fmt.Sprint(len(r.nodes)), "--timeout", wholeWait.String())
	r.command("snipctl", "check", "consistency", "--deep")
}
