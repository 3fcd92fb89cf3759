package httpapi

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// openAPI describes the API. A test compares it with the routes and package wire.
//
//go:embed openapi.json
var openAPI []byte

// getLive only shows that the process answers. If it depended on the cluster, probes would restart healthy
// nodes during an election.
func getLive(c *call) (*reply, error) {
	return &reply{status: http.StatusOK, body: wire.Ready{Status: "ok", Node: c.s.backend.NodeID()}}, nil
}

// maxReadyWait bounds the wait of /readyz for a consistency. It is short because the route needs no token or permit.
const maxReadyWait = time.Second

// readyParams make /readyz wait as a read would.
var readyParams = []string{wire.ParamConsistency, wire.ParamMinIndex, wire.ParamMaxStaleness}

// getReady reports whether the node can serve. With readyParams it waits as a read would, so the response time shows a
// client how far behind the node is.
func getReady(c *call) (*reply, error) {
	want, err := c.consistency()
	if err != nil {
		return nil, err
	}
	ready := wire.Ready{Status: "ok", Node: c.s.backend.NodeID(), Role: string(c.s.role())}
	if n := c.s.backend.Loading(); n > 0 {
		ready.Loading = fmt.Sprintf("the vectors of %d collections; searches by vector are slower meanwhile", n)
	}
	err = c.s.backend.Ready()
	if err == nil && slices.ContainsFunc(readyParams, c.params.Has) {
		err = c.awaitConsistency(want)
	}
	if err == nil {
		return &reply{status: http.StatusOK, body: ready}, nil
	}
	e := apierr.Translate(err)
	ready.Status = "unavailable"
	ready.Reason = e.Detail
	if e.Code == wire.CodeInternal || e.Code == wire.CodeNotReady {
		ready.Reason = err.Error() // written for operators
	}
	c.g.Writer.Header().Set("Retry-After", "1")
	return &reply{status: http.StatusServiceUnavailable, body: ready}, nil
}

// readyWithoutVote is Backend.Ready for work that needs no vote, such as forwarding writes or reading the feed.
func (s *service) readyWithoutVote() error {
	if err := s.backend.Ready(); !errors.Is(err, contract.ErrNoVote) {
		return err
	}
	return nil
}

// awaitConsistency waits until this node could serve a read with that consistency, for at most maxReadyWait.
func (c *call) awaitConsistency(want contract.Consistency) error {
	ctx, cancel := context.WithTimeout(c.ctx(), maxReadyWait)
	defer cancel()
	return c.s.awaitState(ctx, want)
}

// awaitState waits until this node's state has a consistency.
func (s *service) awaitState(ctx context.Context, want contract.Consistency) error {
	v, err := query.Open(ctx, s.node, want)
	if err == nil {
		v.Close()
	}
	return err
}

// role returns what this node is, as far as it knows.
func (s *service) role() contract.Role {
	if s.admin.Leader().Self {
		return contract.Leader
	}
	switch m, known := s.member(s.backend.NodeID()); {
	case !known: // not joined yet, or removed
		return contract.Unknown
	case m.Voter:
		return contract.Follower
	}
	return contract.Learner
}

func getMetrics(c *call) (*reply, error) {
	if c.s.opts.Gatherer == nil {
		return nil, apierr.New(wire.CodeRouteNotFound, "", "this node shows no metrics")
	}
	c.setHeaders()
	handler := promhttp.HandlerFor(c.s.opts.Gatherer, promhttp.HandlerOpts{DisableCompression: true})
	handler.ServeHTTP(c.g.Writer, c.g.Request)
	return &reply{written: true}, nil
}

func getOpenAPI(*call) (*reply, error) {
	return &reply{status: http.StatusOK, raw: openAPI, contentType: wire.TypeJSON}, nil
}
