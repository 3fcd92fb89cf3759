package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Limits of a request for another node's identity.
const (
	discoverTimeout = 2 * time.Second
	discoverBytes   = 64 << 10
)

// discoverer returns the function that asks the node at a base URL for its identity.
// Without TLS, files is nil.
func discoverer(files *certs.Files) func(ctx context.Context, base string) (wire.Identity, error) {
	client := &http.Client{Timeout: discoverTimeout}
	if files != nil {
		client.Transport = &http.Transport{DialTLSContext: files.DialTLS(&net.Dialer{}), IdleConnTimeout: time.Minute}
	}
	return func(ctx context.Context, base string) (wire.Identity, error) {
		id, err := fetchIdentity(ctx, client, base)
		if err != nil {
			err = fmt.Errorf("ask %s for its identity: %w", base, err)
		}
		return id, err
	}
}

func fetchIdentity(ctx context.Context, client *http.Client, base string) (id wire.Identity, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet,
		strings.TrimRight(base, "/")+"/v1/cluster/identity", nil)
	if err != nil {
		return id, err
	}
	response, err := client.Do(request)
	if err != nil {
		return id, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return id, fmt.Errorf("status %d", response.StatusCode)
	}
	err = json.NewDecoder(io.LimitReader(response.Body, discoverBytes)).Decode(&id)
	return id, err
}
