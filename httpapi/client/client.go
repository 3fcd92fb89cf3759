package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/cluster/certs"
)

// Client is a client of one cluster.
type Client struct {
	core *core
	// session is the state that reads at the level "session" must include: this client's own
	// writes or, in a Session, everything the session has seen.
	session *sessionState
}

// core is what a Client and its Sessions share.
type core struct {
	opts     Options
	http     *http.Client
	pool     *pool
	budget   *budget
	warnings *warnings
	// hasOwnTimeout is true if the caller set opts.Timeout explicitly. Unlike the default, such a timeout also limits
	// the total time of WaitEmbedded.
	hasOwnTimeout bool
	// own is the transport to close, nil if the caller passed an HTTPClient.
	own *http.Transport

	// ctx ends with Close.
	ctx    context.Context
	cancel context.CancelFunc
}

// New returns a Client for the cluster with nodes at the given base URLs, such as
// "http://10.0.0.1:8001" or just "10.0.0.1:8001". It does not connect yet.
func New(endpoints []string, o Options) (*Client, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	hasOwnTimeout := o.Timeout != 0
	o = o.withDefaults()
	o.Header = o.Header.Clone()
	p, err := newPool(endpoints, !o.NoDiscovery)
	if err != nil {
		return nil, err
	}
	c := &core{opts: o, pool: p, budget: newBudget(o.Budget), warnings: &warnings{seen: map[string]bool{}}}
	c.hasOwnTimeout = hasOwnTimeout
	if o.HTTPClient != nil {
		copied := *o.HTTPClient
		c.http = &copied
	} else {
		dialer := &net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}
		c.own = &http.Transport{
			Proxy:                 http.ProxyFromEnvironment,
			DialContext:           dialer.DialContext,
			TLSClientConfig:       o.TLS,
			TLSHandshakeTimeout:   2 * dialTimeout,
			MaxIdleConnsPerHost:   o.MaxIdleConns,
			IdleConnTimeout:       idleConnTimeout,
			ExpectContinueTimeout: time.Second,
			// MaxAnswerBytes must bound the memory that a response takes.
			DisableCompression: true,
			WriteBufferSize:    32 << 10,
			ReadBufferSize:     16 << 10,
		}
		if o.CertsDir != "" {
			files, err := certs.OpenClient(o.CertsDir)
			if err != nil {
				return nil, fmt.Errorf("client: load the certificates: %w", err)
			}
			c.own.DialTLSContext = files.DialTLS(dialer)
			c.own.TLSClientConfig = files.Config() // for tunnels through a proxy, which don't use DialTLSContext
		}
		c.http = &http.Client{Transport: c.own}
	}
	// Following a redirect could leak the token and would bypass the retry rules.
	c.http.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	c.http.Timeout = 0 // each attempt's context has a deadline
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return &Client{core: c, session: &sessionState{ownWrites: true}}, nil
}

// WithToken returns a client that sends another token. It shares everything else with this one: connections, the retry
// budget, and the writes that reads must include. Closing one closes both.
func (c *Client) WithToken(token string) *Client {
	shared := *c.core
	shared.opts.Token = token
	return &Client{core: &shared, session: c.session}
}

// Close ends probes and closes idle connections. Calls in progress complete; new ones return ErrClosed.
// Close BulkWriters first, or their requests are cancelled. Calling Close twice is safe.
func (c *Client) Close() {
	c.core.cancel()
	if c.core.own != nil {
		c.core.own.CloseIdleConnections()
	}
}

func (c *core) isClosed() bool { return c.ctx.Err() != nil }

// Endpoints returns the base URLs of the known nodes: those passed to New, then
// those the client has discovered.
func (c *Client) Endpoints() []string { return c.core.pool.urls() }

// Leader returns the base URL of the presumed leader, or "".
func (c *Client) Leader() string { return c.core.pool.leaderURL() }

// sleep waits for d and returns false if ctx ended first.
func sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

func isContextError(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}
