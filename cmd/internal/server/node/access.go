package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/probe"
)

// A node without TLS and without a root token requires authentication only while the cluster has a token. So it can
// become open in several ways: by a revocation at any node, by a restore or a recovery of the default shard, or by a
// start with other settings. This file reports that, except after a start on loopback (see newAccessLog).

// accessInterval is how often a node looks whether the cluster has tokens.
const accessInterval = time.Second

var errOpen = errors.New("authentication is off: everybody who can connect is an administrator")

// AlwaysAuthenticates reports whether a node requires authentication even if the cluster has no tokens.
func (c *Config) AlwaysAuthenticates() bool { return c.CertsDir != "" || c.RootTokenFile != "" }

// listensBeyondLoopback reports whether other machines may reach the API without a proxy.
func (c *Config) listensBeyondLoopback() bool {
	host, _, _ := net.SplitHostPort(c.HTTPAddr) // the address is validated
	return !isLoopback(host)
}

func (s *server) hasTokens() bool { return len(s.shards.Tokens()) > 0 }

// watchAccess logs whenever authentication goes on or off, until ctx ends.
func (s *server) watchAccess(ctx context.Context) {
	if s.config.AlwaysAuthenticates() {
		return
	}
	access := newAccessLog(s.config, s.log)
	for running := true; running; running = contract.Pause(ctx, accessInterval) {
		isReady := s.group.Ready() == nil // before the tokens are read, because they could arrive in between
		access.observe(isReady, s.hasTokens())
	}
}

// accessLog logs the changes of a node's authentication, each once.
type accessLog struct {
	log       *slog.Logger
	hadTokens bool
	// owesWarning is set if the node must warn as soon as it is known to be open.
	owesWarning bool
}

// newAccessLog returns the accessLog of a node that starts. A node that is open from its start warns only if it listens
// beyond loopback, because that state is normal on a developer's machine.
func newAccessLog(c *Config, log *slog.Logger) *accessLog {
	return &accessLog{log: log, owesWarning: c.listensBeyondLoopback()}
}

func (a *accessLog) observe(isReady, hasTokens bool) {
	switch {
	case hasTokens && !a.hadTokens:
		a.log.Info("authentication is on, because the cluster has a token")
		a.owesWarning = true
	case !hasTokens && a.owesWarning && isReady: // a node that isn't ready may not have got the tokens yet
		a.log.Warn(errOpen.Error(),
			"advice", "run `snipctl token create --role admin`, or start the nodes with --root-token-file")
		a.owesWarning = false
	}
	a.hadTokens = hasTokens
}

// accessProbes check that a node that other machines can reach requires authentication.
func (c *Config) accessProbes(hasTokens func() bool) []probe.Probe {
	if c.AlwaysAuthenticates() || !c.listensBeyondLoopback() {
		return nil
	}
	return []probe.Probe{check(probe.Access, "", func(context.Context) error {
		if !hasTokens() {
			return errOpen
		}
		return nil
	})}
}
