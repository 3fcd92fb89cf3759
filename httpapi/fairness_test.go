package httpapi

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// sharedNode is a node with tokens for the owners busy and other.
type sharedNode struct {
	*securedNode
	busy, other string
}

func startShared(t *testing.T, change func(*settings)) *sharedNode {
	t.Helper()
	n := &sharedNode{securedNode: &securedNode{node: startNode(t, func(o *settings) {
		o.RootToken, o.QueueWait = rootToken, 10*time.Millisecond
		registry := prometheus.NewRegistry()
		o.Registerer, o.Gatherer = registry, registry
		change(o)
	})}}
	n.want(t, 201, nil, "PUT", "/v1/collections/notes", "", n.as(rootToken)...)
	n.busy = n.token(t, `{"role":"write","owner":{"type":"user","id":"busy"}}`)
	n.other = n.token(t, `{"role":"write","owner":{"type":"user","id":"other"}}`)
	return n
}

// stall starts a request that announces a body of that size, and never sends it.
func (n *sharedNode) stall(t *testing.T, token, method, path, contentType string, size int) {
	t.Helper()
	n.startRequest(t, method, "/v1/collections/notes"+path, contentType+"\r\nAuthorization: Bearer "+token, size)
}

// request sends a small request, and checks its status.
func (n *sharedNode) request(t *testing.T, status int, token, method, path, contentType, body string) {
	t.Helper()
	n.want(t, status, nil, method, "/v1/collections/notes"+path, body,
		append(n.as(token), "Content-Type", contentType)...)
}

func TestSlowRequestsOfOneOwnerLockNobodyOut(t *testing.T) {
	for _, row := range []struct {
		name                            string
		class                           class
		count, size                     int
		method, path, contentType, body string
	}{
		{"imports", classBulk, 16, -1, "POST", "/import", wire.TypeNDJSON, `{"content":"x"}`},
		{"uploads", classBulk, 16, 100, "POST", "/files?name=a.txt", wire.TypeFile, "x"},
		{"exports", classBulk, 16, 100, "POST", "/export", wire.TypeJSON, "{}"},
		{"searches", classRead, 8, 100, "POST", "/search", wire.TypeJSON, `{"text":"x"}`},
		{"writes", classWrite, 8, 100, "POST", "/delete", wire.TypeJSON, `{"ids":["x"]}`},
		{"memory for bodies", classWrite, 4, 4 << 20, "POST", "/delete", wire.TypeJSON, `{"ids":["x"]}`},
		{"memory for files", classBulk, 2, 4 << 20, "POST", "/files?name=a.txt", wire.TypeFile, "x"},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			n := startShared(t,
				func(o *settings) { o.ReadConcurrency, o.WriteConcurrency, o.BodyMemory = 8, 8, 16<<20 })
			for range row.count {
				n.stall(t, n.busy, row.method, row.path, row.contentType, row.size)
			}
			waitFor(t, "the owner to use all of it", func() bool {
				served, _ := n.server.gates[row.class].Load()
				metrics := string(n.do(t, "GET", "/metrics", "", n.as(rootToken)...).body)
				memory := fmt.Sprintln("body_memory_bytes", float64(row.count*max(row.size, 0)))
				return served == row.count && strings.Contains(metrics, memory)
			})
			n.request(t, 503, n.busy, row.method, row.path, row.contentType, row.body)
			n.request(t, 200, rootToken, row.method, strings.Replace(row.path, "a.txt", "b.txt", 1), row.contentType,
				row.body)
			n.request(t, 200, n.other, row.method, strings.Replace(row.path, "a.txt", "c.txt", 1), row.contentType,
				row.body)
		})
	}
}

func TestLargeBodiesLeaveMemoryForTheSmallOnesOfATokenForAllOwners(t *testing.T) {
	n := startShared(t, func(o *settings) { o.BodyMemory = 16 << 20 })
	shared := n.token(t, `{"role":"write"}`)
	for range 4 {
		n.stall(t, shared, "POST", "/delete", wire.TypeJSON, 4<<20)
	}
	waitFor(t, "the token to use all memory", func() bool {
		metrics := string(n.do(t, "GET", "/metrics", "", n.as(rootToken)...).body)
		return strings.Contains(metrics, fmt.Sprintln("body_memory_bytes", float64(16<<20)))
	})
	n.request(t, 200, shared, "POST", "/delete", wire.TypeJSON, `{"ids":["x"]}`)
	n.request(t, 503, shared, "POST", "/delete", wire.TypeJSON, `{"ids":["x"]}`+strings.Repeat(" ", smallBodyBytes))
}

func TestOneOwnersConsumersLeaveRoomForOthers(t *testing.T) {
	n := startShared(t, func(o *settings) { o.MaxConsumers = 4 })
	for range 4 {
		n.follow(t, n.busy)
	}
	for token, status := range map[string]int{n.busy: 503, n.other: 200} {
		cursor := n.changes(t, "", n.as(token)...).Cursor
		n.want(t, status, nil, "GET", notesChanges+"max_wait=300ms&cursor="+cursor, "", n.as(token)...)
	}
}

func TestOwnersGetInWhenAllConnectionsAreTaken(t *testing.T) {
	n := startShared(t, func(o *settings) { o.MaxConnections, o.ReservedConnections = 8, 4 })
	n.client.CloseIdleConnections()
	waitFor(t, "no connections", func() bool { return n.server.transport.Connections() == 0 })
	for i := range 5 { // the last one is reserved
		n.stall(t, n.busy, "POST", "/import", wire.TypeNDJSON, -1)
		waitFor(t, "the import", func() bool { served, _ := n.server.gates[classBulk].Load(); return served == i+1 })
	}
	n.request(t, 503, n.busy, "GET", "/docs", "", "")
	n.request(t, 200, n.other, "GET", "/docs", "", "")
	n.request(t, 401, "wrong", "GET", "/docs", "", "")
	waitFor(t, "reserved connections to be closed", func() bool { return n.server.transport.Connections() == 5 })
}

// The lines of all imports share one window.
func TestAnImportDoesNotWaitForAllLinesOfAnotherOwner(t *testing.T) {
	const window = 2
	n := startShared(t, func(o *settings) { o.Import.Window = window })
	proposed, proceed := make(chan fair.Owner, 100), make(chan struct{})
	n.onPropose = func(ctx context.Context, _ *command.Command) error {
		proposed <- fair.OwnerOf(ctx)
		<-proceed
		return nil
	}
	var imports sync.WaitGroup
	start := func(token, id string, waiting int) {
		imports.Go(func() {
			n.request(t, 200, token, "POST", "/import", wire.TypeNDJSON,
				fmt.Sprintf("{\"id\":\"%s1\"}\n{\"id\":\"%[1]s2\"}", id))
		})
		waitFor(t, "the lines", func() bool {
			held, w := n.server.importer.Proposed.Load()
			return held == window && w == waiting
		})
	}
	start(n.busy, "a", 0)
	start(n.busy, "b", 2)
	start(n.other, "c", 4)
	<-proposed
	<-proposed
	proceed <- struct{}{}
	if next := <-proposed; next != "user/other" {
		t.Errorf("the next line is that of %q", next)
	}
	close(proceed)
	imports.Wait()
}

func TestForWhomARequestIsQueued(t *testing.T) {
	n := startShared(t, func(*settings) {})
	application := n.token(t, `{"role":"write"}`)
	id, _, _ := strings.Cut(application, ".")
	var got fair.Owner
	n.onPropose = func(ctx context.Context, _ *command.Command) error { got = fair.OwnerOf(ctx); return nil }
	for i, row := range []struct {
		token, query string
		want         fair.Owner
	}{
		{n.busy, "", "user/busy"},
		{application, "", fair.Token(id)},
		{application, "&owner_type=user&owner_id=ana", "user/ana"},
		{rootToken, "", "root"},
	} {
		n.request(t, 200, row.token, "POST", fmt.Sprintf("/files?name=%d.txt%s", i, row.query), wire.TypeFile, "x")
		if got != row.want {
			t.Errorf("%+v: queued for %q", row, got)
		}
	}
}
