package httpapi

import (
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/activity"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func getIdentity(c *call) (*reply, error) {
	return &reply{status: http.StatusOK, body: c.s.admin.Identity()}, nil
}

func getStatus(c *call) (*reply, error) {
	status, err := c.s.admin.Status(c.ctx())
	return &reply{status: http.StatusOK, body: status}, err
}

func getReport(c *call) (*reply, error) {
	store := c.params.Get(wire.ParamStore)
	if store != "" && !strings.HasPrefix(store, "file:///") {
		return nil, apierr.Param(wire.ParamStore, "must be the URL of a folder, such as file:///mnt/backups")
	}
	only := c.params.Get(wire.ParamOnly)
	report, err := c.s.admin.Report(c.ctx(), only, store)
	if err != nil {
		return nil, err
	}
	if only == "" || only == activity.TokenProbe {
		report.Observations = append(report.Observations, c.s.recorder.ExpiringTokens(c.s.backend.Tokens())...)
	}
	return &reply{status: http.StatusOK, body: report}, nil
}

// takeSnapshot takes a snapshot of this node. The other nodes have their own.
func takeSnapshot(c *call) (*reply, error) {
	index, err := c.s.admin.Snapshot(c.ctx())
	return &reply{status: http.StatusOK, body: wire.SnapshotResult{Index: index, Node: c.s.backend.NodeID()}}, err
}

// compareStates compares the members' states by the newest state hash that all have recorded. POST has them
// record a new one first.
func compareStates(c *call) (*reply, error) {
	report, err := c.s.admin.CheckState(c.ctx(), c.route.Method == http.MethodPost)
	return &reply{status: http.StatusOK, body: report}, err
}
