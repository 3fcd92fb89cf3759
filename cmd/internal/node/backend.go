package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/backups"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// backend is what the API works on. It joins the consistency check (package
// cluster) and the data (package fsm). A request can read data only through View
// and Search, so no read gets around the check.
type backend struct {
	*cluster.Group
	*backups.Runner
	fsm *fsm.FSM
}

var _ httpapi.Backend = (*backend)(nil)

func (s *server) backend() *backend {
	return &backend{Group: s.group, Runner: s.backups, fsm: s.fsm}
}

// View waits until this node may answer a read with the given consistency, and pins
// the state.
func (b *backend) View(ctx context.Context, c contract.Consistency) (httpapi.View, contract.ReadStamp, error) {
	stamp, err := b.Group.ReadIndex(ctx, c)
	if err != nil {
		return nil, stamp, err
	}
	pinned, err := b.fsm.View(ctx, stamp.Index)
	if err != nil {
		return nil, stamp, waitError(err, stamp)
	}
	return view{pinned}, stamp, nil
}

// waitError translates a wait for the stamp's index that was cut short.
func waitError(err error, stamp contract.ReadStamp) error {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return fmt.Errorf("%w: index %d", contract.ErrBehind, stamp.Index)
	}
	return err
}

// Search waits until this node may answer a read with the given consistency, and
// searches its newest state.
func (b *backend) Search(
	ctx context.Context, c contract.Consistency, collection string, q *snippet.Search,
) (result *snippet.SearchResult, index, term uint64, err error) {
	stamp, err := b.Group.ReadIndex(ctx, c)
	if err != nil {
		return nil, 0, 0, err
	}
	if err := b.fsm.WaitApplied(ctx, stamp.Index); err != nil {
		return nil, 0, 0, waitError(err, stamp)
	}
	result, at, err := b.fsm.Search(ctx, collection, q)
	if errors.Is(err, context.DeadlineExceeded) {
		err = snippet.ErrSlow
	}
	return result, at.Index, at.Term, err
}

// AppliedPosition returns the newest position that a local read sees.
func (b *backend) AppliedPosition() (index, term uint64) { return b.fsm.Applied() }

// Loading returns how many collections are left whose vectors are loaded after the start.
func (b *backend) Loading() int { return b.fsm.Loading() }

// Limits returns the replicated rate limits.
func (b *backend) Limits() []*command.RateLimit { return b.fsm.Limits() }

// Tokens returns the replicated tokens.
func (b *backend) Tokens() []*command.Token { return b.fsm.Tokens() }

// view is a storage view that returns its position as two numbers, because package
// httpapi doesn't know storage.Position.
type view struct{ *fsm.View }

// AppliedPosition is the position of the pinned state.
func (v view) AppliedPosition() (index, term uint64) {
	at := v.Position()
	return at.Index, at.Term
}

// Gather does nothing: the pinned state is one.
func (view) Gather(context.Context, []string) error { return nil }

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
