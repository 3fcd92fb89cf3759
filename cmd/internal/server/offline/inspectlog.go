package offline

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/settings"
)

// logReport is the output of inspect-log. Entries up to Applied are certainly committed, because
// the node has applied them; it is 0 without a state.
type logReport struct {
	Applied uint64          `json:"applied_index"`
	Entries []raftlog.Entry `json:"entries"`
}

// InspectLogCommand returns the command `snipdb inspect-log`.
func InspectLogCommand() *cobra.Command {
	var (
		path   string
		output settings.Output
	)
	cmd := &cobra.Command{
		Use:   "inspect-log --data-dir DIR",
		Short: "List a stopped node's Raft log with checksums, to compare two nodes",
		Long: `Prints index, term and checksum of each log entry. Nodes of one cluster have the same
checksum at the same committed index.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := inspectLog(path, cmd.ErrOrStderr())
			if err != nil {
				return err
			}
			return output.Print(cmd.OutOrStdout(), r, r.table)
		},
	}
	cmd.Flags().StringVar(&path, "data-dir", "data", "data directory of a stopped node")
	output.Register(cmd.Flags())
	return cmd
}

func inspectLog(path string, warnings io.Writer) (_ *logReport, err error) {
	dir, err := datadir.OpenExisting(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	r := new(logReport)
	// The state may be missing, for a copy of the log alone.
	if _, err := os.Stat(dir.State()); err == nil {
		db, release, err := openState(dir, warnings)
		if err != nil {
			return nil, err
		}
		r.Applied = db.Position().Index
		if err := release(); err != nil {
			return nil, err
		}
	}
	log, err := dir.OpenLog()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	r.Entries, err = raftlog.Inspect(log)
	return r, err
}

func (r *logReport) table(w io.Writer) {
	fmt.Fprintf(w, "INDEX\tTERM\tTYPE\tBYTES\tDIGEST\tSTATE\n")
	for _, e := range r.Entries {
		state := "applied"
		if e.Index > r.Applied {
			state = "not applied"
		}
		fmt.Fprintf(w, "%d\t%d\t%s\t%d\t%s\t%s\n", e.Index, e.Term, e.Type, e.Bytes, e.Digest, state)
	}
}
