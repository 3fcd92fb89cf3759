package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func backupCommand(s *cli.Session) *cobra.Command {
	create := wire.BackupInput{Action: wire.BackupCreate}
	createCmd := backupTask(s, &create, "create", "Back up the cluster")
	createCmd.Long = `Makes a backup of all data. One node of each shard does it, in the background; writes go on.
Only files that the store doesn't have yet are copied.`
	createCmd.Flags().IntVar(&create.MiBPerSecond, "mib-per-second", 0, "how fast files are read; 0: no limit")

	list := wire.BackupInput{Action: wire.BackupList}
	verify := wire.BackupInput{Action: wire.BackupVerify}
	verifyCmd := backupTask(s, &verify, "verify",
		"Read the whole store, and restore the newest backup into a temporary folder")
	verifyCmd.Flags().StringVar(&verify.Backup, "backup", "", "only this backup, by its id")
	verifyCmd.Flags().IntVar(&verify.MiBPerSecond, "mib-per-second", 0, "how fast files are read; 0: no limit")

	prune := wire.BackupInput{Action: wire.BackupPrune}
	pruneCmd := backupTask(s, &prune, "prune", "Delete old backups of this cluster")
	pruneCmd.Long = `Keeps the newest backups of this cluster, and deletes the others. It always needs --to:
in the store of a schedule, it would also delete the daily and weekly backups.`
	pruneCmd.Flags().IntVar(&prune.Keep, "keep", 7, "how many to keep; 0 only with --cluster")
	pruneCmd.Flags().StringVar(&prune.Cluster, "cluster", "",
		"id of another cluster, one that is gone: delete its backups instead")

	return cli.Group("backup", "Back up the cluster, and manage its backups",
		createCmd, backupTask(s, &list, "list", "List the backups in a store"), verifyCmd, pruneCmd)
}

// backupTask returns a command that runs a task on a node and waits for its end.
func backupTask(s *cli.Session, in *wire.BackupInput, use, short string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short}
	hasDefaultStore := in.Action != wire.BackupPrune
	help := "URL of the store, as nodes reach it, such as file:///mnt/backups or s3://bucket/folder"
	if hasDefaultStore {
		help += " (default: the store in the nodes' settings)"
	}
	cmd.Flags().StringVar(&in.To, "to", "", help)
	cmd.RunE = s.Run(func(ctx context.Context, cl *client.Client, _ []string) error {
		if in.To == "" && !hasDefaultStore {
			return cli.Usagef("--to is missing: the URL of the store, such as file:///mnt/backups. Prune doesn't use " +
				"the store in the nodes' settings by itself, because it would delete the daily and weekly backups")
		}
		status, _, err := cl.Status(ctx)
		if err != nil {
			return err
		}
		status = statusNearLeader(ctx, s, status)
		if in.Action == wire.BackupList {
			warnOfFailingSchedule(ctx, s.Printer, cl, status)
		}
		task, err := backUp(ctx, s, cl, status, *in)
		if err != nil {
			return explainMissingStore(err, in.To)
		}
		if s.Output == "table" { // the other formats print the whole task
			for _, warning := range task.Warnings {
				s.Warn(warning)
			}
		}
		failed := task.Status == wire.BackupFailed
		if failed {
			err = fmt.Errorf("%s on node %s failed: %s", use, task.Node, task.Error)
		}
		switch {
		case in.Action == wire.BackupVerify:
			// Check after a failure too, because a folder that the nodes don't share may be the cause.
			err = errors.Join(err, checkSharedFolder(ctx, s, task, in.To))
		case in.Action == wire.BackupCreate && !failed:
			if notShared := checkSharedFolder(ctx, s, task, in.To); notShared != nil {
				s.Warn(notShared.Error())
			}
		}
		if failed && len(task.Backups) == 0 && s.Output == "table" {
			return err
		}
		return errors.Join(s.Print(task, backupTable(task.Backups)), err)
	})
	return cmd
}

// statusNearLeader returns status if its sender reaches the shard's leader. Otherwise it returns the status from a
// member that does, if there is one. A node that is cut off sees only itself, so it would name itself as the backup
// node, and back up an outdated state.
func statusNearLeader(ctx context.Context, s *cli.Session, status *wire.Status) *wire.Status {
	if reachesLeader(status) {
		return status
	}
	members := slices.Clone(s.Endpoints)
	for _, n := range status.Nodes {
		if !slices.Contains(members, n.HTTPAddr) {
			members = append(members, n.HTTPAddr)
		}
	}
	for _, v := range s.SurveyWithin(ctx, members, cli.PatientTimeout) {
		sameShard := v.Err == nil && v.Status.ClusterID == status.ClusterID && v.Status.Shard == status.Shard
		if sameShard && reachesLeader(v.Status) {
			return v.Status
		}
	}
	return status
}

// reachesLeader reports whether the sender of a status reaches the leader and a majority of the voters. The majority
// matters because a leader that was just cut off hasn't stepped down yet.
func reachesLeader(status *wire.Status) bool {
	var voters, reached int
	leader := false
	for _, n := range status.Nodes {
		if n.Voter {
			voters++
		}
		if n.Voter && n.Reachable {
			reached++
			leader = leader || n.ID == status.Leader
		}
	}
	return leader && reached > voters/2
}

// warnOfFailingSchedule tells the reader of a list why backups may be missing from it. It asks the node that makes the
// backups of the shard that has sent the status.
func warnOfFailingSchedule(ctx context.Context, p *display.Printer, cl *client.Client, status *wire.Status) {
	endpoint := backupEndpoint(status)
	if endpoint == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, cli.SurveyTimeout)
	defer cancel()
	text, _, err := cl.NodeMetrics(ctx, endpoint)
	if err != nil {
		return // the list doesn't depend on the metrics
	}
	for name, value := range remote.ParseMetrics(text) {
		if strings.HasPrefix(name, "snipdb_backup_schedule_failing") && value == 1 {
			p.Warn("scheduled backups are failing; the log of node " + status.BackupNode + " says why")
		}
	}
}

// explainMissingStore turns a node's refusal of a request without a store into advice about --to. It returns other
// errors as they are.
func explainMissingStore(err error, to string) error {
	refused, ok := errors.AsType[*client.Error](err)
	if to != "" || !ok || refused.Problem.Field != "to" {
		return err
	}
	return cli.Usagef("--%s", refused.Problem.Detail)
}

func backupTable(backups []wire.Backup) *display.Table {
	sharded := slices.ContainsFunc(backups, func(b wire.Backup) bool { return b.Shard != "" })
	columns := []string{"BACKUP", "TAKEN", "RESTORES UNTIL", "CLUSTER", ">INDEX", ">SIZE"}
	if sharded {
		columns = append(columns, "SHARD", "OF CLUSTER", "RESTORE POINT")
	}
	t := display.NewTable(columns...)
	for _, b := range backups {
		row := []any{b.ID, b.Taken.Format(time.RFC3339), b.Until.Format(time.RFC3339), b.ClusterID, b.Index,
			display.Size(uint64(b.Bytes))}
		if sharded {
			row = append(row, b.Shard, b.Set, restorePoint(b))
		}
		t.Add(row...)
	}
	return t
}

// restorePoint returns the time to which all shards can be restored with a backup, exact enough for --to-time.
func restorePoint(b wire.Backup) string {
	switch {
	case b.Incomplete != "":
		return "none: " + b.Incomplete
	case b.RestorePoint != nil:
		return b.RestorePoint.Format(time.RFC3339Nano)
	}
	return "-"
}

// backUp runs a task, in a cluster of several shards for each of them.
func backUp(
	ctx context.Context, s *cli.Session, cl *client.Client, status *wire.Status, in wire.BackupInput,
) (*wire.BackupTask, error) {
	endpoint := backupEndpoint(status)
	if endpoint == "" {
		return nil, cli.Unavailable(errors.New("no node can make or read backups now"))
	}
	// All shards share the store, so any node can list it, also while another shard is down.
	if len(status.Shards) > 1 && in.Cluster == "" && in.Action != wire.BackupList {
		return backUpShards(ctx, s, cl, status, in)
	}
	return runBackupTask(ctx, s.Printer, cl, endpoint, in)
}

// backupEndpoint returns the address of the node that makes backups.
func backupEndpoint(status *wire.Status) string {
	return survey.EndpointOf(nil, status, status.BackupNode)
}

func runBackupTask(
	ctx context.Context, p *display.Printer, cl *client.Client, endpoint string, in wire.BackupInput,
) (*wire.BackupTask, error) {
	task, meta, err := cl.StartBackup(ctx, endpoint, in)
	if err != nil {
		return nil, err
	}
	if meta.Status != http.StatusAccepted {
		err := fmt.Errorf("node %s is busy with another backup task (%s); try again later", task.Node, task.Action)
		// The busy node has verified nothing, but reports a gap in the archived log that it already knows of.
		if task.Status == wire.BackupRunning && task.Error != "" {
			return nil, fmt.Errorf("%s; %w", display.Clean(task.Error), err)
		}
		return nil, cli.Unavailable(err)
	}
	started := task.Started
	var poller remote.Poller
	for task.Status == wire.BackupRunning {
		if !poller.Pause(ctx) {
			return nil, fmt.Errorf("%w; node %s goes on with the task", ctx.Err(), task.Node)
		}
		if task, _, err = cl.Backup(ctx, endpoint); err != nil {
			return nil, fmt.Errorf("%w; if the node has failed, run the command again, and another node takes over", err)
		}
		if task.Started == nil || !task.Started.Equal(started.Time) {
			return nil, fmt.Errorf("node %s was restarted, or runs another task; the outcome is unknown: "+
				"run the command again", task.Node)
		}
		if display.IsTerminal(p.Stderr) && poller.IsSlow() {
			fmt.Fprintf(p.Stderr, "%s: %s done, %s copied\n",
				task.Node, display.Size(uint64(task.DoneBytes)), display.Size(uint64(task.CopiedBytes)))
		}
	}
	return task, nil
}

// backUpShards runs a task in all shards, and joins the results.
func backUpShards(
	ctx context.Context, s *cli.Session, cl *client.Client, status *wire.Status, in wire.BackupInput,
) (*wire.BackupTask, error) {
	endpoints, err := backupEndpoints(ctx, s, cl, status)
	if err != nil {
		return nil, err
	}
	switch in.Action {
	case wire.BackupVerify:
		return verifyShards(ctx, s.Printer, cl, endpoints, in)
	case wire.BackupCreate:
		return createShards(ctx, s.Printer, cl, endpoints, in)
	}
	return runOnEach(ctx, s.Printer, cl, endpoints, in)
}

// createShards backs up all shards. One request does that, unless some nodes run a release in which a node backs up
// only its own shard.
func createShards(
	ctx context.Context, p *display.Printer, cl *client.Client, endpoints []string, in wire.BackupInput,
) (*wire.BackupTask, error) {
	first, err := runBackupTask(ctx, p, cl, endpoints[0], in)
	if err != nil || first.Status == wire.BackupFailed {
		return first, err
	}
	coversAllShards := len(first.Backups) > 1 || len(endpoints) == 1
	if coversAllShards {
		return first, nil
	}
	task, err := runOnEach(ctx, p, cl, endpoints[1:], in)
	if err != nil || task.Status == wire.BackupFailed {
		return task, err
	}
	// The shards' backups were taken at different times. Archiving each log up to now gives them a common point in time
	// to restore to.
	copied := first.CopiedBytes + task.CopiedBytes
	in.Action = wire.BackupLog
	task, err = runOnEach(ctx, p, cl, endpoints, in)
	if task != nil { // report it as the one backup that the user has asked for
		task.Action = wire.BackupCreate
		task.CopiedBytes = copied
	}
	return task, err
}

// backupEndpoints returns the address of the node of each shard that makes its backups.
func backupEndpoints(
	ctx context.Context, s *cli.Session, cl *client.Client, status *wire.Status,
) (all []string, err error) {
	for _, shard := range status.Shards {
		if shard.State == wire.ShardDrained {
			continue
		}
		endpoint := ""
		// A status names the backup node of the responding node's own shard only, so ask a node of each.
		for _, n := range shard.Nodes {
			if !n.Reachable { // the client would retry it until its timeout
				continue
			}
			own, _, err := cl.Status(ctx, client.OnEndpoint(n.HTTPAddr))
			if err != nil {
				continue
			}
			endpoint = backupEndpoint(statusNearLeader(ctx, s, own))
			if endpoint != "" {
				break
			}
		}
		if endpoint == "" {
			err := fmt.Errorf("no node of shard %s can make or read backups now", shard.Name)
			return nil, cli.Unavailable(err)
		}
		all = append(all, endpoint)
	}
	return all, nil
}

// runOnEach runs a task on several nodes concurrently, and merges the results.
func runOnEach(
	ctx context.Context, p *display.Printer, cl *client.Client, endpoints []string, in wire.BackupInput,
) (*wire.BackupTask, error) {
	tasks := make([]*wire.BackupTask, len(endpoints))
	errs := make([]error, len(endpoints))
	remote.InParallel(endpoints, func(i int, node string) { tasks[i], errs[i] = runBackupTask(ctx, p, cl, node, in) })
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return joinTasks(tasks), nil
}

// joinTasks adds up the results of tasks. If any have failed, the sum has the node and the error of the first of them.
func joinTasks(tasks []*wire.BackupTask) *wire.BackupTask {
	all := *tasks[0]
	for _, one := range tasks[1:] {
		all.DoneBytes += one.DoneBytes
		all.CopiedBytes += one.CopiedBytes
		all.Backups = append(all.Backups, one.Backups...)
		if one.Status == wire.BackupFailed && all.Status != wire.BackupFailed {
			all.Node = one.Node
			all.Status = one.Status
			all.Error = one.Error
		}
	}
	return &all
}

// verifyShards has one node read the whole store. The others restore only the newest backup of their shard.
func verifyShards(
	ctx context.Context, p *display.Printer, cl *client.Client, endpoints []string, in wire.BackupInput,
) (*wire.BackupTask, error) {
	task, err := runBackupTask(ctx, p, cl, endpoints[0], in)
	if err != nil || task.Status == wire.BackupFailed {
		return task, err
	}
	if in.Backup != "" { // the user has named one backup, and that is checked
		return task, nil
	}
	list, err := runBackupTask(ctx, p, cl, endpoints[0], wire.BackupInput{Action: wire.BackupList, To: in.To})
	if err != nil {
		return nil, err
	}
	tasks := []*wire.BackupTask{task}
	for _, endpoint := range endpoints[1:] {
		own, _, err := cl.Identity(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		in.Backup = newestOf(list.Backups, own.ClusterID)
		if in.Backup == "" {
			return nil, fmt.Errorf("the store has no backup of the shard of node %s", own.NodeID)
		}
		task, err := runBackupTask(ctx, p, cl, endpoint, in)
		if err != nil {
			return nil, err
		}
		tasks = append(tasks, task)
	}
	return joinTasks(tasks), nil
}

// newestOf returns the id of a cluster's newest complete backup. If none is complete, it returns the id of the newest
// backup, or "" if there is none. backups must be sorted newest first, as in a listing.
func newestOf(backups []wire.Backup, cluster string) (id string) {
	for _, b := range backups {
		if b.ClusterID != cluster {
			continue
		}
		if b.Incomplete == "" {
			return b.ID
		}
		id = cmp.Or(id, b.ID)
	}
	return id
}
