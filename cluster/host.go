package cluster

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"regexp"
	"strconv"
	"time"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/cluster/localuser"
)

// HostOptions configure a Host. The caller has checked what comes from an operator.
type HostOptions struct {
	// NodeID names the node and never changes: 1 to 64 letters, digits, '.', '-' or '_'.
	NodeID string
	// RaftAddr is the address to listen on, host:port; port 0 picks one.
	RaftAddr string
	// RaftAdvertise is what the other nodes dial. Empty: the listener's address.
	RaftAdvertise string
	// HTTPAdvertise is the base URL of this node's API, for redirects and forwards.
	HTTPAdvertise string
	// Version is that of the binary, shown in the status.
	Version string
	// TLS returns the configuration for the next connection between nodes. nil: no TLS.
	TLS func() *tls.Config
	// Users says which of this machine's users may connect to the port. nil: all.
	Users *localuser.Guard
	// Admission bounds the writes in flight, the disk and the memory. NewHost sets its Logger and
	// Registerer.
	Admission admission.Options
	// OutOfSpace is true while a write of this process waits for free space on the disk. A leader
	// sends nothing then, so that the others elect one that can write.
	OutOfSpace func() bool

	Logger *slog.Logger
	// Registerer; nil registers nothing.
	Registerer prometheus.Registerer
	// Now is the wall clock that dates commands. Deadlines and staleness use the monotonic clock,
	// never this one.
	Now func() time.Time
	// Fatal ends the process when going on could lose data. It must not wait for anything.
	Fatal func(error)
}

var validNodeID = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`).MatchString

// checkAddress returns an error unless others can dial the address.
func checkAddress(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("the address %q must be host:port: %w", addr, err)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return fmt.Errorf("the address %q names no host that others could connect to", addr)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("the address %q must have a port of 1 to 65535", addr)
	}
	return nil
}

// Host owns the port on which other nodes reach this process. The node's one Raft group (OpenGroup) shares the port
// with the requests between shards (NewEndpoint).
type Host struct {
	o    HostOptions
	port *peers.Port
	// process tells this process from another one with the same id and address.
	process string
}

// NewHost opens the port. Close it after the group.
func NewHost(o HostOptions) (*Host, error) {
	log := o.Logger.With("component", "cluster")
	o.Admission.Logger, o.Admission.Registerer = log, o.Registerer
	port, err := peers.Listen(peers.Options{
		Bind:       o.RaftAddr,
		Advertise:  o.RaftAdvertise,
		NodeID:     o.NodeID,
		TLS:        o.TLS,
		Users:      o.Users,
		Logger:     log,
		Registerer: o.Registerer,
	})
	if err != nil {
		return nil, err
	}
	registerRaftMetrics(o.Registerer)
	return &Host{o: o, port: port, process: uuid.New().String()}, nil
}

// Close closes the port. It may be called twice.
func (h *Host) Close() error { return h.port.Close() }

// NewEndpoint returns a part of the port for requests that belong to no Raft group.
func (h *Host) NewEndpoint(name string) *peers.Endpoint { return h.port.NewEndpoint(name) }

// RaftAddr is the address that the other nodes dial.
func (h *Host) RaftAddr() string { return h.port.Addr() }
