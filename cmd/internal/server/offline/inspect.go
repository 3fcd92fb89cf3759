package offline

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// Report is the output of `snipdb inspect`.
type Report struct {
	cluster.Inspection
	Members     []reportMember                 `json:"members"`
	Collections []reportCollection             `json:"collections"`
	Options     map[string]storage.OptionValue `json:"storage_options,omitempty"`
	Replay      *replay                        `json:"replay,omitempty"`

	members []*command.Member
}

type reportMember struct {
	ID      string `json:"id"`
	Raft    string `json:"raft"`
	HTTP    string `json:"http"`
	Learner bool   `json:"learner,omitempty"`
}

type reportCollection struct {
	Name      string `json:"name"`
	Dimension int    `json:"dimension"`
	Metric    string `json:"metric"`
	Documents uint64 `json:"documents"`
	Snippets  uint64 `json:"snippets"`
	Embedded  uint64 `json:"embedded"`
}

// InspectCommand returns the command `snipdb inspect`.
func InspectCommand() *cobra.Command {
	var (
		path     string
		output   settings.Output
		options  bool
		replay   bool
		replayTo uint64
	)
	cmd := &cobra.Command{
		Use:   "inspect --data-dir DIR",
		Short: "Describe a stopped node's data directory and check whether the node can start",
		Long: `Prints a stopped node's identity, log, snapshot and state, and whether the node would start.

  snipdb inspect --data-dir /var/lib/snipdb
  snipdb inspect --data-dir /var/lib/snipdb --replay    # also verify the state against the log`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := inspect(path, replay || replayTo > 0, replayTo, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			if !options {
				r.Options = nil
			}
			if err := output.Print(cmd.OutOrStdout(), r, r.table); err != nil {
				return err
			}
			if r.Violation != "" {
				return errors.New("the node would refuse to start")
			}
			if r.Replay != nil && (r.Replay.Different > 0 || len(r.Replay.Problems) > 0) {
				return errors.New("the state is not what the snapshot and the log make: wipe this node and let it join again")
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&path, "data-dir", "data", "data directory of a stopped node")
	output.Register(cmd.Flags())
	cmd.Flags().BoolVar(&options, "storage-options", false, "also print RocksDB's options")
	cmd.Flags().BoolVar(&replay, "replay", false,
		"rebuild the state from snapshot and log and compare it; needs space in TMPDIR")
	cmd.Flags().Uint64Var(&replayTo, "replay-to", 0, "rebuild the state up to this log index and print its digest")
	return cmd
}

// inspect reads a stopped node's data directory. It opens the state read-only. Opening the log and
// the snapshots removes what a crash left half-done, as a start would; nothing else is changed.
func inspect(path string, replay bool, replayTo uint64, warnings io.Writer) (_ *Report, err error) {
	// A replay needs the same failpoint values as the node.
	if err := failpoint.Arm(os.Environ()); err != nil {
		return nil, err
	}
	dir, err := datadir.OpenExisting(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	db, release, err := openState(dir, warnings)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, release()) }()
	r := new(Report)
	if err := r.readState(db); err != nil {
		return nil, err
	}
	if err := r.readPositions(dir, db.Position(), warnings); err != nil {
		return nil, err
	}
	if r.TakeSnapshot {
		// The snapshot will need every file of the state. Check them, because opening the database doesn't detect every
		// missing file.
		if err := verifyFiles(dir); err != nil {
			r.Violation = err.Error()
		}
	}
	stats, err := db.Stats()
	r.Options = stats.Options
	if err == nil && replay && r.Violation == "" {
		err = r.replay(dir, db, replayTo, warnings)
	}
	return r, err
}

// verifyFiles reads all files of the state.
func verifyFiles(dir *datadir.Dir) error {
	live, err := storage.LiveDir(dir.State())
	if err != nil {
		return err
	}
	_, _, err = storage.VerifyCheckpoint(live, storage.DefaultOptions())
	return dir.ExplainDamage(err)
}

// openState opens the state of a stopped node read-only.
func openState(dir *datadir.Dir, warnings io.Writer) (*storage.DB, func() error, error) {
	live, err := storage.LiveDir(dir.State())
	if err != nil {
		return nil, nil, err
	}
	if live == "" {
		return nil, nil, fmt.Errorf("there is no state in %s: the node has never run, or its state is lost. A start "+
			"rebuilds it from the snapshot and the log, or says what to do", dir.State())
	}
	options := nodeFlags{}.storageSettings(warnings).OfflineOptions(quiet(warnings))
	options.ReadOnly = true
	shared, err := storage.NewShared(options)
	if err != nil {
		return nil, nil, err
	}
	db, err := storage.Open(live, options, shared)
	if err != nil {
		shared.Close()
		return nil, nil, dir.ExplainDamage(err)
	}
	return db, func() error {
		defer shared.Close()
		return db.Close()
	}, nil
}

// readPositions compares the positions of state, snapshot and log.
func (r *Report) readPositions(dir *datadir.Dir, at storage.Position, warnings io.Writer) (err error) {
	snapshots, err := snapshot.NewStore(dir.Snapshots(), snapshot.Options{Logger: quiet(warnings)})
	if err != nil {
		return err
	}
	log, err := dir.OpenLog()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	r.Inspection, err = cluster.Inspect(dir.Node(), at.Index, at.Term, r.members, snapshots, log)
	return err
}

// readState lists the members and all collections with their counts.
func (r *Report) readState(db *storage.DB) error {
	const page = 100
	pinned, err := db.View()
	if err != nil {
		return err
	}
	defer pinned.Close()
	r.members, err = fsm.ReadMembers(pinned)
	if err != nil {
		return err
	}
	for _, m := range r.members {
		r.Members = append(r.Members, reportMember{m.GetNodeId(), m.GetRaftAddr(), m.GetHttpAddr(), m.GetLearner()})
	}
	for after := ""; ; {
		batch, err := pinned.Collections(after, page)
		if err != nil {
			return err
		}
		for _, c := range batch {
			after = c.Name
			r.Collections = append(r.Collections,
				reportCollection{c.Name, c.Dimension, string(c.Metric), c.Documents, c.Snippets, c.Embedded})
		}
		if len(batch) < page {
			return nil
		}
	}
}

func (r *Report) table(w io.Writer) {
	fmt.Fprintf(w, "node\t%s\ncluster\t%s\n", r.NodeID, orNone(r.ClusterID))
	fmt.Fprintf(w, "state\tindex %d, term %d\n", r.Applied, r.AppliedTerm)
	if r.Snapshot > 0 {
		fmt.Fprintf(w, "snapshot\tindex %d, term %d\n", r.Snapshot, r.SnapshotTerm)
	} else {
		fmt.Fprintf(w, "snapshot\tnone\n")
	}
	fmt.Fprintf(w, "log\tentries %d to %d, the last of term %d\n", r.FirstLog, r.LastLog, r.LastLogTerm)
	fmt.Fprintf(w, "start\t%s\n", r.verdict())
	if r.Diverged != "" {
		fmt.Fprintf(w, "serves\tNOTHING: %s\n", r.Diverged)
	}
	if r.Replaced != "" {
		fmt.Fprintf(w, "serves\tNOTHING: its cluster was replaced by %s\n", r.Replaced)
	}
	for _, m := range r.Members {
		fmt.Fprintf(w, "member\t%s\traft %s\tAPI %s\n", m.ID, m.Raft, m.HTTP)
	}
	for _, c := range r.Collections {
		fmt.Fprintf(w, "collection\t%s\t%d documents\t%d snippets\t%d embedded\tdimension %d\t%s\n",
			c.Name, c.Documents, c.Snippets, c.Embedded, c.Dimension, c.Metric)
	}
	if r.Replay != nil {
		fmt.Fprintf(w, "replay\t%s\n", r.Replay.verdict())
		for _, line := range r.Replay.Differences {
			fmt.Fprintf(w, "\t%s\n", line)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.Options)) {
		fmt.Fprintf(w, "option\t%s\t%s\t%s\n", name, r.Options[name].Value, r.Options[name].Source)
	}
}

// verdict describes what a start would do.
func (r *Report) verdict() string {
	switch {
	case r.Violation != "":
		return "REFUSED: " + r.Violation
	case r.TakeSnapshot:
		return "would take a snapshot of the state: " + r.Reason
	case r.Restore && r.DropLog:
		return "would drop the log and restore the snapshot: " + r.Reason
	case r.Restore:
		return "would restore the snapshot: " + r.Reason
	case r.DropLog:
		return "would drop the log: " + r.Reason
	default:
		return "ok: state, snapshot and log match"
	}
}

func orNone(text string) string {
	if text == "" {
		return "none yet"
	}
	return text
}
