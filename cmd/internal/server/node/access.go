package node

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/probe"
)

// A node without TLS and without a root token requires authentication only once the cluster has had a token. This file
// reports a node that other machines can reach before that. On loopback, that state is normal on a developer's machine.

// accessInterval is how often a starting node looks whether it is ready, and thus knows the cluster's tokens.
const accessInterval = time.Second

var errOpen = errors.New("authentication is off: everybody who can connect is an administrator")

// isExposed reports whether other machines can use the API, without a proxy, until the cluster has a token.
func (c *Config) isExposed() bool {
	host, _, _ := net.SplitHostPort(c.HTTPAddr) // the address is validated
	return c.CertsDir == "" && c.RootTokenFile == "" && !isLoopback(host)
}

func (s *server) hasTokens() bool { return len(s.shards.Tokens()) > 0 }

// warnIfOpen logs a warning if the node starts without authentication beyond loopback.
func (s *server) warnIfOpen(ctx context.Context) {
	if !s.config.isExposed() {
		return
	}
	for s.group.Ready() != nil {
		if !contract.Pause(ctx, accessInterval) {
			return
		}
	}
	if !s.hasTokens() {
		s.log.Warn(errOpen.Error(),
			"advice", "run `snipctl token create --role admin`, or start the nodes with --root-token-file")
	}
}

// accessProbes check that a node that other machines can reach requires authentication.
func (c *Config) accessProbes(hasTokens func() bool) []probe.Probe {
	if !c.isExposed() {
		return nil
	}
	return []probe.Probe{check(probe.Access, "", func(context.Context) error {
		if !hasTokens() {
			return errOpen
		}
		return nil
	})}
}
