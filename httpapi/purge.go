package httpapi

import (
	"fmt"
	"net/http"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxPurgeStores limits the backup stores that a request for a purge names.
const maxPurgeStores = 16

func getPurge(c *call) (*reply, error) {
	return &reply{status: http.StatusOK, body: c.s.admin.Purge()}, nil
}

// startPurge removes deleted data from the files of all nodes, in the background.
func startPurge(c *call) (*reply, error) {
	var in wire.PurgeInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if len(in.Backups) > maxPurgeStores {
		return nil, apierr.Field("backups", "must have at most %d URLs", maxPurgeStores)
	}
	for i, url := range in.Backups {
		if err := checkStoreURL(fmt.Sprintf("backups[%d]", i), url); err != nil {
			return nil, err
		}
	}
	purge, started := c.s.admin.StartPurge(in)
	status := http.StatusOK // one is running already
	if started {
		status = http.StatusAccepted
	}
	return &reply{status: status, body: purge}, nil
}
