package node

import (
	"context"
	"crypto/rand"
	"path/filepath"
	"strings"

	"github.com/snipdb/snipdb/cluster/localuser"
	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/storage/atomicfile"
)

// This file says which users of the machine may use the node's ports. Where the kernel can't tell who has connected, an
// ordinary node serves everybody. A private node instead admits nobody at its Raft port, and needs a token for its API.

// privateTokenFile is the file in the data directory from which Python's snipdb.local() reads that token.
const privateTokenFile = "local.token"

// apiUsers returns the guard of the requests that have no token.
func (c *Config) apiUsers() *localuser.Guard {
	if c.Insecure || c.CertsDir != "" || c.RootTokenFile != "" {
		return nil
	}
	return localuser.NewGuard(localuser.Options{ServiceGroup: !c.Private, Strict: c.Private})
}

// raftUsers returns the guard of the Raft port. It leaves out the service's group, because the port asks for no token,
// and would give the group all data even after the cluster has got tokens.
func (c *Config) raftUsers() *localuser.Guard {
	if c.Insecure || c.CertsDir != "" {
		return nil
	}
	return localuser.NewGuard(localuser.Options{Strict: c.Private})
}

// warnIfBlind logs a warning if the node can't keep other users away. It looks at the Raft port, which is guarded
// whenever the API is, and which no token protects.
func (s *server) warnIfBlind() {
	if err := s.config.raftUsers().Blind(); err != nil {
		s.log.Warn(err.Error(), "advice", "unless you trust them, start the node with --certs-dir")
	}
}

// userProbes report the same to doctor.
func (c *Config) userProbes() []probe.Probe {
	guard := c.raftUsers()
	if guard == nil {
		return nil
	}
	return []probe.Probe{check(probe.LocalUsers, "", func(context.Context) error { return guard.Blind() })}
}

// keepPrivate gives a private node a new root token, if nothing else would tell its user from others.
func (c *Config) keepPrivate() error {
	if !c.Private || c.apiUsers() == nil || localuser.Works() {
		return nil
	}
	c.RootTokenFile = filepath.Join(c.DataDir, privateTokenFile)
	token := strings.NewReader(rand.Text() + rand.Text())
	return atomicfile.Write(c.RootTokenFile, token, atomicfile.Options{Mode: 0o600})
}
