// Package node assembles a running node. It reads the configuration, opens storage, the state machine, the Raft group
// and the API in that order, and connects these packages, which don't import each other.
//
//   - config.go and settings.go declare, read and validate the settings; embedders.go and reranker.go have those of
//     the models.
//   - serve.go starts and stops the node. parts.go, shards.go, certs.go, discover.go, parser.go and searchqueue.go
//     build its parts.
//   - backend.go is the node as package httpapi sees it, and local.go is the node's own shard as package shards sees
//     it. A method that one of these packages needs from another is passed on there.
//   - models.go loads the models that run in the process, revisions.go pins their commits, and embedders_check.go
//     reports nodes whose embedders differ.
//   - budget.go divides the memory limit, and package memory keeps the process within it.
//   - report.go and report_settings.go have the probes whose results snipctl doctor compares.
//   - access.go reports that the node needs no authentication.
//   - reclaim.go frees the disk space of deleted data, and metrics.go exports the statistics of the process and of
//     storage.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cluster/embedder"
	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/cmd/internal/server/purge"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/httpapi"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/diskspace"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// Each part of a stop has its own deadline. Together they are less than the 30 s that Kubernetes waits by
// default before it kills.
const (
	// requestsTimeout is how long the requests in progress may still take.
	requestsTimeout = 15 * time.Second
	// shardsTimeout is how much longer the requests of other shards may take.
	shardsTimeout = 3 * time.Second
	// handOverTimeout is for the transfer of the leadership. A slow request can't use it up.
	handOverTimeout = 10 * time.Second
)

// server is one running node. Its parts are in the order in which they start; nil
// means not started.
type server struct {
	config   *Config
	log      *slog.Logger
	registry *prometheus.Registry
	version  string
	now      func() time.Time
	// parserCommand is Options.ParserCommand.
	parserCommand []string
	output        io.Writer // where the log goes

	revisions       *revisions
	embedderOptions map[string]embedder.Options // with the models that run in the process
	reranker        httpapi.Reranker            // nil: none
	diskLowBytes    uint64                      // --disk-low-bytes, or its default for this disk
	modelMemory     int64                       // the estimated bytes of the models that run in the process

	certs        *certs.Files // nil: no TLS
	dir          *datadir.Dir
	listener     net.Listener
	stopSpace    func()
	stopUpkeep   func()
	shared       *storage.Shared
	store        *storage.Store
	governor     *memory.Governor
	snapshots    *snapshot.Store
	fsm          *fsm.FSM
	host         *cluster.Host
	shards       *shards.Shards
	guard        *httpapi.Guard
	group        *cluster.Group
	embedders    *embedder.Embedders
	backups      *backups.Runner
	purge        *purge.Runner
	api          *httpapi.Server
	stopSettling func()
	// openedGroup is group, for the goroutines that may run before it is set.
	openedGroup atomic.Pointer[cluster.Group]
	// ping connects to the Raft port of a node of any shard.
	ping func(ctx context.Context, addr, node string) error
	// served receives the error with which the API's accept loop ended.
	served chan error
}

// Options are what Run needs from the program, besides the operator's settings.
type Options struct {
	// Version is the program's version, for the log, the metrics and the cluster status.
	Version string
	// Now is the wall clock that dates commands; nil means time.Now. Deadlines, leases and staleness use the
	// monotonic clock instead.
	Now func() time.Time
	// Log receives the node's log.
	Log io.Writer
	// ParserCommand starts a process that calls sandbox.Main. Without it, the node can't import files.
	ParserCommand []string
	// Started, if not nil, is called once the API is being served. groupReady returns nil when the node's Raft group
	// is ready for requests.
	Started func(groupReady func() error)
}

// Run runs a node until the context ends. If the API's address has port 0, Run sets config.HTTPAdvertise to the
// address that it got.
func Run(ctx context.Context, config *Config, o Options) error {
	s := &server{
		config:   config,
		version:  o.Version,
		now:      o.Now,
		output:   o.Log,
		log:      NewLogger(config, o.Log).With("node", config.NodeID),
		registry: newRegistry(o.Version),

		parserCommand: o.ParserCommand,
	}
	if s.now == nil {
		s.now = time.Now
	}
	hangups := watchHangups()
	defer signal.Stop(hangups)
	for _, name := range config.unknownVariables {
		s.log.Warn("ignoring an environment variable that matches no setting", "variable", name)
	}
	if failpoint.Enabled {
		s.log.Warn("this binary was built with failpoints: use it for crash tests only")
	}
	if err := failpoint.Arm(os.Environ()); err != nil {
		return err
	}

	err := s.start(ctx)
	if err == nil {
		s.log.Info("the API answers",
			"http", config.HTTPAdvertise, "raft", s.host.RaftAddr(), "data_dir", config.DataDir, "version", s.version)
		if o.Started != nil {
			o.Started(s.group.Ready)
		}
		err = s.wait(ctx, hangups)
	}
	err = errors.Join(err, s.stop())
	if err == nil {
		s.log.Info("stopped")
	}
	return err
}

// start builds the node from the bottom up: disk, state machine, Raft, API. After
// an error, stop closes what was started.
func (s *server) start(ctx context.Context) (err error) {
	if err := s.openCerts(); err != nil {
		return err
	}
	// Lock the directory before anything in it is opened: opening removes what a
	// crash left half-done.
	if s.dir, err = datadir.Open(s.config.DataDir); err != nil {
		return err
	}
	defer func() { err = s.dir.Explain(err) }()
	if err := s.config.keepPrivate(); err != nil {
		return err
	}
	s.warnIfBlind()
	// On a full disk a start could wait forever, and its clients with it. Exit
	// instead: they go to another node.
	defer s.exitIfOutOfSpace()()
	if err := s.openStorage(); err != nil {
		return err
	}
	// The state says which revision of a model its vectors need. A download may take minutes. Until it is done, the
	// node must neither accept connections nor become the leader.
	if err := s.loadModels(ctx); err != nil {
		return err
	}
	// Take the API's port before joining the cluster, which announces the address.
	if err := s.listen(); err != nil {
		return err
	}
	if err := s.openStateMachine(); err != nil {
		return err
	}
	// Raft checks that state, log and snapshots match, and applies entries at once.
	if err := s.openCluster(ctx); err != nil {
		return err
	}
	s.startEmbedders()
	s.registerEmbedderChecks()
	s.backups = backups.Start(s.backupOptions())
	s.purge = purge.Start(s.purgeOptions())
	s.stopUpkeep = s.startUpkeep()
	// Answer requests when everything they need is there.
	return s.serveAPI()
}

// wait waits until the node must stop.
func (s *server) wait(ctx context.Context, hangups <-chan os.Signal) error {
	for {
		select {
		case <-ctx.Done():
			s.log.Info("stopping")
			return nil
		case err := <-s.served:
			return fmt.Errorf("the API stopped unexpectedly: %w", err)
		case <-hangups:
			if terminalGone() {
				s.log.Info("stopping: the terminal was closed")
				return nil
			}
			s.log.Info("ignoring SIGHUP; restart the node to change its configuration")
		}
	}
}

// stop closes everything from the top down, the reverse of start.
func (s *server) stop() error {
	requestsEnd := time.Now().Add(requestsTimeout)
	ctx, cancel := context.WithDeadline(context.Background(), requestsEnd)
	defer cancel()
	defer s.exitIfOutOfSpace()()
	var errs []error
	if s.stopSettling != nil {
		s.stopSettling()
	}
	// Accept no more requests, and finish those in progress while Raft still can.
	if s.api != nil {
		errs = append(errs, s.api.Shutdown(ctx))
	}
	if s.listener != nil {
		// Shutdown has closed it, unless the API never started.
		if err := s.listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	// Calls to a model may take long. The next leader repeats them.
	if s.embedders != nil {
		s.embedders.Close()
	}
	if remote, ok := s.reranker.(*embedder.RemoteReranker); ok {
		remote.Close()
	}
	if s.purge != nil {
		s.purge.Close()
	}
	if s.backups != nil {
		s.backups.Close()
	}
	if s.stopUpkeep != nil {
		s.stopUpkeep()
	}
	if s.shards != nil {
		ctx, cancel := context.WithDeadline(context.Background(), requestsEnd.Add(shardsTimeout))
		defer cancel()
		errs = append(errs, s.shards.Close(ctx))
	}
	// Transfer the leadership, so that the others need no election. Then stop Raft:
	// nothing is applied any more.
	if s.group != nil {
		ctx, cancel := context.WithTimeout(context.Background(), handOverTimeout)
		defer cancel()
		errs = append(errs, s.group.Close(ctx))
	}
	if s.host != nil {
		errs = append(errs, s.host.Close())
	}
	// Release requests that still wait for an entry.
	if s.fsm != nil {
		s.fsm.Close()
	}
	if s.governor != nil {
		s.governor.Close()
	}
	// All readers and writers are gone.
	if s.store != nil {
		failpoint.Hit(failpoint.CloseStoreBefore)
		errs = append(errs, s.store.Close())
		failpoint.Hit(failpoint.CloseStoreAfter)
	}
	// The database used the shared cache until it was closed.
	if s.shared != nil {
		s.shared.Close()
	}
	if s.stopSpace != nil {
		s.stopSpace()
	}
	// Unlock last: now another process may use the directory.
	if s.dir != nil {
		errs = append(errs, s.dir.Close())
	}
	return errors.Join(errs...)
}

func (s *server) listen() (err error) {
	s.listener, err = net.Listen("tcp", s.config.HTTPAddr)
	if err != nil {
		return s.config.explainListen(fmt.Errorf("listen for the API: %w", err), "--http-addr")
	}
	if s.config.HTTPAdvertise == "" {
		s.config.HTTPAdvertise = s.config.scheme() + s.listener.Addr().String()
	}
	return nil
}

// explainListen adds advice to the error of listening on the address in a flag.
func (c *Config) explainListen(err error, flag string) error {
	switch {
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%w; this machine doesn't have that address. Start node %s on the machine that has it, "+
			"or correct %s. Behind NAT, set it to the machine's own address", err, c.NodeID, flag)
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("%w; stop the program that listens there, or set another port in %s", err, flag)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("%w; a port below 1024 needs privileges, so set another port in %s", err, flag)
	}
	return err
}

func (s *server) openStorage() (err error) {
	options := s.config.storageOptions()
	options.Logger = s.log
	machine, err := s.config.fromMachine()
	if err != nil {
		return err
	}
	options.DiskLowBytes = int64(cmp.Or(s.config.DiskLowBytes, machine["disk-low-bytes"]))
	s.diskLowBytes = uint64(options.DiskLowBytes)
	// How a database handles a full disk is decided when it is opened.
	s.stopSpace = storage.WaitForSpace(s.log, s.fatal)
	if s.shared, err = storage.NewShared(options); err != nil {
		return err
	}
	s.warnOfLowerContainerLimit()
	s.warnOfLowMemory()
	memory.TuneMalloc(s.config.memoryLimit())
	// RocksDB begins to compact while it opens, long before the gate reads the disk.
	s.limitCompactions(options.DiskLowBytes)
	if s.store, err = storage.OpenStore(s.dir.State(), options, s.shared); err != nil {
		return s.dir.ExplainDamage(err)
	}
	s.limitCompactions(options.DiskLowBytes) // RocksDB has taken the files that it found out of that room
	s.governor = memory.Start(int64(s.config.memoryLimit()), s.store, s.cacheBudget(), s.log)
	return nil
}

// limitCompactions gives compactions the room that the data disk has now. Later the gate does that.
func (s *server) limitCompactions(threshold int64) {
	if free, _, err := s.dir.Free(); err == nil {
		s.shared.SetRoom(diskspace.CompactionRoom(free, uint64(threshold)))
	}
}

func (s *server) openStateMachine() (err error) {
	s.snapshots, err = snapshot.NewStore(s.dir.Snapshots(), snapshot.Options{Logger: s.log, Now: s.now,
		MakeRoom: s.store.MakeRoom})
	if err != nil {
		return err
	}
	s.registry.MustRegister(&processMetrics{
		shared:      s.shared,
		dir:         s.dir,
		memoryLimit: s.config.memoryLimit(),
		governor:    s.governor,
		certs:       s.certs,
		clock:       s.now,
	})
	registerer := cluster.GroupRegisterer(s.registry, s.config.Shard)
	registerer.MustRegister(&groupMetrics{store: s.store, snapshots: s.snapshots})
	s.fsm, err = fsm.New(s.store, s.snapshots, fsm.Options{
		Logger:          s.log,
		Registerer:      registerer,
		Fatal:           s.fatal,
		MakeRoom:        s.governor.AwaitRoom,
		OnlyLastResults: true,
	})
	return err
}

func (s *server) openCluster(ctx context.Context) error {
	found, err := raftlog.HasFiles(s.dir.Log())
	if err != nil {
		return err
	}
	if !found {
		// Record it before a new log hides the loss: a member that lost its log must
		// not vote.
		if err := cluster.NoteLostLog(s.dir.Node(), s.config.NodeID); err != nil {
			return err
		}
	}
	log, err := raftlog.OpenFiles(s.dir.Log(), raftlog.FilesOptions{AwaitSpace: storage.AwaitSpace})
	if err != nil {
		return err
	}
	if s.host, err = cluster.NewHost(s.hostOptions()); err != nil {
		return errors.Join(s.config.explainListen(err, "--raft-addr"), log.Close())
	}
	stopAnswering := s.answerWhileEmpty(log)
	if err := errors.Join(s.openShards(ctx), stopAnswering()); err != nil {
		return errors.Join(err, log.Close())
	}
	options, err := s.apiOptions()
	if err != nil {
		return errors.Join(err, log.Close())
	}
	parts := s.groupParts(log)
	s.guard = httpapi.NewGuard(s.shards, options)
	parts.Admit = s.guard.Admit
	s.group, err = s.host.OpenGroup(ctx, s.groupOptions(), parts)
	s.openedGroup.Store(s.group)
	return err
}

func (s *server) serveAPI() error {
	options, err := s.apiOptions()
	if err != nil {
		return err
	}
	s.shards.Start(s.localShard())
	registerReady(cluster.GroupRegisterer(s.registry, s.config.Shard), s.shards.Ready)
	s.api, err = httpapi.New(
		&backend{shards: s.shards, group: s.group, fsm: s.fsm},
		&admin{
			Group: s.group, Runner: s.backups, purge: s.purge, shards: s.shards, store: s.store,
			reporter: &reporter{s: s, identify: discoverer(s.certs)},
		},
		options,
	)
	if err != nil {
		return err
	}
	s.stopSettling = s.startSettling()
	s.served = make(chan error, 1)
	go func() { s.served <- s.api.Serve(s.listener) }() // ends with Shutdown
	return nil
}

// fatalLogTimeout limits how long fatal tries to log its error before the process exits. The log may be on the disk
// whose hanging has caused the error.
const fatalLogTimeout = 5 * time.Second

// fatal ends the process when going on could lose or fork data. It doesn't close
// anything: the next start checks what is on disk.
func (s *server) fatal(err error) {
	time.AfterFunc(fatalLogTimeout, func() { os.Exit(1) })
	s.log.Error("exiting to protect the data", "error", err)
	os.Exit(1)
}

// exitIfOutOfSpace ends the process if a write waits for disk space for three
// seconds, until the returned function is called. Nothing that waits has been
// acknowledged.
func (s *server) exitIfOutOfSpace() (cancel func()) {
	done := make(chan struct{})
	go func() {
		ticker := time.NewTicker(time.Second)
		defer ticker.Stop()
		for seconds := 0; seconds < 3; {
			select {
			case <-done:
				return
			case <-ticker.C:
			}
			if storage.OutOfSpace() {
				seconds++
			} else {
				seconds = 0
			}
		}
		s.fatal(storage.ErrNoSpace)
	}()
	return func() { close(done) }
}

// NewLogger returns a logger with the configured format and level.
func NewLogger(config *Config, output io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: config.level()}
	if config.LogFormat == "json" {
		return slog.New(slog.NewJSONHandler(output, options))
	}
	return slog.New(slog.NewTextHandler(output, options))
}

// newRegistry returns the process's registry, with the metrics of Go and the
// process. Every package gets it passed in; the global one is not used.
func newRegistry(version string) *prometheus.Registry {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "snipdb_build_info",
			Help:        "1, with the version as a label.",
			ConstLabels: prometheus.Labels{"version": version, "rocksdb": storage.LinkedVersion()},
		}, func() float64 { return 1 }),
	)
	return registry
}
