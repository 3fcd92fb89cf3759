package admin

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestListingBackupsWarnsOfAFailingSchedule(t *testing.T) {
	for _, failing := range []int{0, 1} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/metrics" {
				fmt.Fprintf(w, "snipdb_backup_schedule_failing{group=\"default\"} %d\n", failing)
				return
			}
			w.Header().Set("Content-Type", wire.TypeJSON)
			if r.Method == http.MethodPost {
				w.WriteHeader(http.StatusAccepted)
				_ = json.NewEncoder(w).Encode(wire.BackupTask{Node: "n1", Status: "done"})
				return
			}
			nodes := []wire.NodeStatus{{ID: "n1", HTTPAddr: "http://" + r.Host}}
			_ = json.NewEncoder(w).Encode(wire.Status{BackupNode: "n1", Nodes: nodes})
		}))
		t.Cleanup(node.Close)
		got := snipctl(t, node.URL, "", "backup", "list")
		warned := strings.Contains(got.ErrOut, "scheduled backups are failing")
		if got.Code != 0 || warned != (failing == 1) {
			t.Errorf("with schedule_failing %d: %+v", failing, got)
		}
	}
}

// A weekly verify may find the node busy with the hourly backup. Its exit code must not suggest that the backups are
// damaged.
func TestABusyBackupNodeIsUnavailable(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", wire.TypeJSON)
		if r.Method == http.MethodPost {
			task := wire.BackupTask{Node: "n1", Status: wire.BackupRunning, Action: wire.BackupCreate}
			_ = json.NewEncoder(w).Encode(task)
			return
		}
		nodes := []wire.NodeStatus{{ID: "n1", HTTPAddr: "http://" + r.Host}}
		_ = json.NewEncoder(w).Encode(wire.Status{BackupNode: "n1", Nodes: nodes})
	}))
	t.Cleanup(node.Close)
	got := snipctl(t, node.URL, "", "backup", "verify")
	if got.Code != cli.ExitUnavailable || !strings.Contains(got.ErrOut, "busy with another backup task") {
		t.Errorf("%+v", got)
	}
}

func TestANodeThatIsCutOffDoesNotChooseTheBackupNode(t *testing.T) {
	var urls [3]string
	for self := range urls {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", wire.TypeJSON)
			if r.Method == http.MethodPost {
				w.WriteHeader(http.StatusAccepted)
				made := []wire.Backup{{ID: fmt.Sprint("made-by-n", self)}}
				_ = json.NewEncoder(w).Encode(wire.BackupTask{Status: wire.BackupOK, Backups: made})
				return
			}
			status := wire.Status{Leader: "n1", BackupNode: "n2"}
			if self == 0 { // it was the leader, and hasn't stepped down yet
				status = wire.Status{Leader: "n0", BackupNode: "n0"}
			}
			for i, url := range urls {
				sameSide := (i == 0) == (self == 0)
				status.Nodes = append(status.Nodes,
					wire.NodeStatus{ID: fmt.Sprint("n", i), HTTPAddr: url, Voter: true, Reachable: sameSide})
			}
			_ = json.NewEncoder(w).Encode(status)
		}))
		t.Cleanup(node.Close)
		urls[self] = node.URL
	}
	if got := snipctl(t, urls[0], "", "backup", "create"); got.Code != 0 || !strings.Contains(got.Out, "made-by-n2") {
		t.Errorf("%+v", got)
	}
}
