package httpapi

import (
	"net/http"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func getIDIndexCheck(c *call) (*reply, error) {
	return &reply{status: http.StatusOK, body: c.s.admin.IDIndexCheck()}, nil
}

// startIDIndexCheck compares the documents of all shards with the id index, in the background.
func startIDIndexCheck(c *call) (*reply, error) {
	var in wire.IDIndexInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	check, started := c.s.admin.StartIDIndexCheck(in.Repair)
	status := http.StatusOK // one is running already
	if started {
		status = http.StatusAccepted
	}
	return &reply{status: status, body: check}, nil
}
