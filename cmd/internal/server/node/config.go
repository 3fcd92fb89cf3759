package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/httpapi"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Config holds the settings of `snipdb serve`. Nothing else reads flags, the
// environment or the configuration file (settings.go).
type Config struct {
	NodeID          string
	DataDir         string
	HTTPAddr        string
	HTTPAdvertise   string
	AllowedOrigins  []string
	RaftAddr        string
	RaftAdvertise   string
	BootstrapExpect int
	Join            []string
	Learner         bool
	Shard           string
	CertsDir        string
	Insecure        bool
	RootTokenFile   string
	// Private is set by Python's snipdb.local(). See users.go.
	Private bool

	HeartbeatTimeout time.Duration
	ElectionTimeout  time.Duration
	TrailingLogBytes settings.Bytes

	Profile        string
	Memory         settings.Bytes
	VectorMemory   settings.Bytes
	RocksDBOptions []string
	DiskLowBytes   settings.Bytes
	MemoryLimit    settings.Bytes

	LogFormat string
	LogLevel  string
	// SlowRequest is the duration above which a request is logged as slow. 0 turns this logging off.
	SlowRequest time.Duration

	// For tests; see registerHidden.
	TickInterval        time.Duration
	PromoteAfter        time.Duration
	LogWriteLimit       time.Duration
	DrainTime           time.Duration
	SnapshotLogBytes    settings.Bytes
	MaxInFlight         int
	MaxConcurrentWrites int

	// Embedders by name. They can only be set in the file, because they are nested.
	Embedders map[string]*EmbedderConfig
	// Model, unless it is empty, runs in the process as one more embedder, with the name localEmbedder.
	Model string
	// DefaultEmbedder names the embedder that new collections get unless their client chooses otherwise.
	DefaultEmbedder string
	// EmbedForLeader lets the node's local models work on the leader's backlog.
	EmbedForLeader bool
	Reranker       RerankerConfig
	// Backup is the schedule of backups; nil: none. It can only be set in the file.
	Backup *backups.Schedule

	// containerMemory is the memory limit of the container or service; 0 if there is none.
	containerMemory uint64
	// environ has the variables that say where models are downloaded from, and where to.
	environ []string
	// sources says where each setting came from, by flag name.
	sources map[string]string
	// unknownVariables are environment variables that start with SNIPDB_ but
	// match no setting. They are logged.
	unknownVariables []string
	loaded           loaded
}

// Minimums; anything lower is a misconfiguration.
const (
	minTimeout      = 10 * time.Millisecond
	minSnapshotLog  = 64 << 10
	minMemoryBudget = 64 << 20
)

// Register declares every setting. The flag's name is also the key in the YAML
// file and, in upper case with the prefix SNIPDB_, the environment variable.
func (c *Config) Register(f *pflag.FlagSet) {
	host, _ := os.Hostname()
	f.StringVar(&c.NodeID, "node-id", host, "unique name of this node; can't be changed later")
	f.StringVar(&c.DataDir, "data-dir", "data", "data directory")
	f.StringVar(&c.HTTPAddr, "http-addr", "127.0.0.1:8001", "address of the HTTP API")
	f.StringVar(&c.HTTPAdvertise, "http-advertise", "",
		"base URL of the HTTP API as other nodes reach it (default: from --http-addr)")
	f.StringSliceVar(&c.AllowedOrigins, "allowed-origins", nil,
		"web origins allowed to call the API from a browser, such as https://app.example.com")
	f.StringVar(&c.RaftAddr, "raft-addr", "127.0.0.1:7001", "address for traffic between nodes")
	f.StringVar(&c.RaftAdvertise, "raft-advertise", "",
		"host:port for traffic between nodes as others reach it (default: from --raft-addr)")
	f.IntVar(&c.BootstrapExpect, "bootstrap-expect", 0,
		"number of nodes that form a new cluster; the same on all of them")
	f.StringSliceVar(&c.Join, "join", nil, "base URLs of the cluster's nodes; may include this one")
	f.BoolVar(&c.Learner, "learner", false, "never vote or lead; only replicate and serve reads")
	f.StringVar(&c.Shard, "shard", shards.Default,
		"shard that this node belongs to; each shard holds its own part of the data")
	f.StringVar(&c.CertsDir, "certs-dir", "",
		"directory with ca.crt, node.crt and node.key; turns TLS on for both addresses")
	f.BoolVar(&c.Insecure, "insecure", false,
		"without TLS, allow listening beyond loopback, and admit all users of this machine")

	f.StringVar(&c.RootTokenFile, "root-token-file", "",
		"file with an administrator's token; the same on all nodes. With it, every request needs a token")

	defaults := cluster.DefaultOptions()
	f.DurationVar(&c.HeartbeatTimeout, "heartbeat-timeout", defaults.HeartbeatTimeout,
		"how long a follower waits for the leader before it starts an election")
	f.DurationVar(&c.ElectionTimeout, "election-timeout", defaults.ElectionTimeout,
		"how long a candidate waits for votes before it tries again")
	c.TrailingLogBytes = settings.Bytes(defaults.TrailingBytes)
	f.Var(&c.TrailingLogBytes, "trailing-log-bytes",
		"how much log to keep for followers after a snapshot; if not set, more is kept while one is behind")

	f.StringVar(&c.Profile, "profile", "default",
		"RocksDB options for the size of the machine: small, default or large")
	f.Var(&c.Memory, "memory",
		"memory for RocksDB's caches and write buffers (default: from the profile, as far as --memory-limit has room)")
	f.Var(&c.VectorMemory, "vector-memory",
		"memory for cached vectors; filter indexes get half as much in addition "+
			"(default: up to a quarter of --memory-limit)")
	f.StringArrayVar(&c.RocksDBOptions, "rocksdb-option", nil, "override a RocksDB option, as NAME=VALUE; repeatable")
	f.Var(&c.DiskLowBytes, "disk-low-bytes",
		"refuse writes when less than this is free on the disk (default: 5 % of it, 64MiB to 2GiB)")
	f.Var(&c.MemoryLimit, "memory-limit",
		"refuse writes when the process uses 95 % of this, not counting file pages "+
			"(default: the limit of the container or service, or 90 % of the machine's memory)")

	f.StringVar(&c.Model, "model", "",
		"embedding model to run in this process, as the embedder local: a name on Hugging Face, such as "+
			"sentence-transformers/all-MiniLM-L6-v2, or a folder")
	f.StringVar(&c.DefaultEmbedder, "default-embedder", "",
		"embedder of new collections, unless the client chooses one or sends vectors (default: that of --model)")
	f.BoolVar(&c.EmbedForLeader, "embed-for-leader", true,
		"help the leader to embed a backlog, with the models that run in this process")
	c.Reranker.register(f)

	f.StringVar(&c.LogFormat, "log-format", "text", "text or json")
	f.StringVar(&c.LogLevel, "log-level", "info", "debug, info, warn or error")
	f.DurationVar(&c.SlowRequest, "slow-request", time.Second, "log requests that take longer than this; 0 logs none")
	c.registerHidden(f)
}

// registerHidden declares what an operator has no reason to change. snipdb.local() sets --private. Tests change the
// rest, so that timers fire and limits are reached within seconds.
func (c *Config) registerHidden(f *pflag.FlagSet) {
	defaults := cluster.DefaultOptions()
	f.DurationVar(&c.TickInterval, "tick-interval", defaults.TickInterval,
		"how often the leader advances the replicated clock, and nodes record a checksum of their state")
	f.DurationVar(&c.PromoteAfter, "promote-after", defaults.PromoteAfter,
		"how long a new node must keep up before it gets a vote")
	f.DurationVar(&c.LogWriteLimit, "log-write-limit", defaults.LogWriteLimit,
		"exit if one write to the Raft log takes longer than this, if the other voters can go on")
	f.DurationVar(&c.DrainTime, "drain-time", time.Second,
		"how long a stopping node waits for one more request on each open connection")
	c.SnapshotLogBytes = settings.Bytes(defaults.SnapshotBytes)
	f.Var(&c.SnapshotLogBytes, "snapshot-log-bytes", "take a snapshot after this much new log")
	f.IntVar(&c.MaxInFlight, "max-in-flight", 4096,
		"maximum writes waiting for Raft; a reserve of a quarter comes on top, for owners with few writes waiting")
	f.IntVar(&c.MaxConcurrentWrites, "max-concurrent-writes", 0,
		"maximum concurrent writes; a reserve of up to 128 comes on top, for owners with few (default: 1024)")
	f.BoolVar(&c.Private, "private", false, "keep other users out even where the kernel can't tell who has connected")
	for _, name := range []string{
		"private", "tick-interval", "promote-after", "log-write-limit", "drain-time",
		"snapshot-log-bytes", "max-in-flight", "max-concurrent-writes",
	} {
		_ = f.MarkHidden(name)
	}
}

// complete fills in what follows from other settings.
func (c *Config) complete() {
	// With port 0 the kernel picks the port, and start fills in the address.
	if c.HTTPAdvertise == "" && !strings.HasSuffix(c.HTTPAddr, ":0") {
		c.HTTPAdvertise = c.scheme() + c.HTTPAddr
	}
	if c.RaftAdvertise == "" && !strings.HasSuffix(c.RaftAddr, ":0") {
		c.RaftAdvertise = c.RaftAddr
	}
	// Paths are appended to base URLs.
	c.HTTPAdvertise = strings.TrimRight(c.HTTPAdvertise, "/")
	for i, base := range c.Join {
		c.Join[i] = strings.TrimRight(base, "/")
	}
	if c.Model != "" && c.sources["default-embedder"] == settings.Default {
		c.DefaultEmbedder = localEmbedder
	}
	// A node without anybody to join is a cluster of one.
	if c.BootstrapExpect == 0 && len(c.Join) == 0 && !c.Learner {
		c.BootstrapExpect = 1
	}
}

// scheme is how the URLs of the API begin.
func (c *Config) scheme() string {
	if c.CertsDir != "" {
		return "https://"
	}
	return "http://"
}

// MaxVoters bounds the nodes that form a cluster.
const MaxVoters = 15

// Validate returns all problems at once. Each names its flag.
func (c *Config) Validate() error {
	var errs []error
	fail := func(format string, a ...any) { errs = append(errs, fmt.Errorf(format, a...)) }
	if err := settings.CheckNodeID(c.NodeID); err != nil {
		fail("--node-id: %w", err)
	}
	if c.SlowRequest < 0 {
		fail("--slow-request is %s; it must be 0 or more", c.SlowRequest)
	}
	if c.DataDir == "" {
		fail("--data-dir is empty")
	}
	if c.BootstrapExpect < 0 || c.BootstrapExpect > MaxVoters {
		fail("--bootstrap-expect is %d; it must be 0 to %d", c.BootstrapExpect, MaxVoters)
	}
	if c.BootstrapExpect > 1 && len(c.Join) == 0 {
		fail("--bootstrap-expect is %d, but --join names no other node", c.BootstrapExpect)
	}
	if c.Learner && c.BootstrapExpect > 0 {
		fail("--learner can't form a cluster; remove --bootstrap-expect")
	}
	if c.Learner && len(c.Join) == 0 {
		fail("--learner needs --join")
	}
	if err := snippet.ValidateName("--shard", c.Shard); err != nil {
		errs = append(errs, err)
	} else if c.Shard != shards.Default && len(c.Join) == 0 {
		fail("--shard %s needs --join with a node of the shard %s", c.Shard, shards.Default)
	}
	for name, e := range c.Embedders {
		if e.sendsKeyInClear() && !c.Insecure {
			fail("%s: %s: the API key would be sent unencrypted; use https, or --insecure if the network is trusted",
				embeddersKey, name)
		}
	}
	if name := c.DefaultEmbedder; name != "" && c.allEmbedders()[name] == nil {
		fail("--default-embedder is %q, which is not one of the embedders in the configuration file, "+
			"nor that of --model", name)
	}
	if c.Model != "" && c.Embedders[localEmbedder] != nil {
		fail("--model is the embedder %s, and the configuration file has one of that name too; remove one of them",
			localEmbedder)
	}
	errs = append(errs, c.Reranker.validate(c.Insecure))
	if _, err := c.rootToken(); err != nil {
		errs = append(errs, err)
	}
	errs = append(errs, c.validateListeners()...)
	errs = append(errs, c.validateURLs()...)
	errs = append(errs, c.validateNumbers()...)
	errs = append(errs, c.validateWords()...)
	return errors.Join(errs...)
}

// minRootToken is the length of a token that can't be guessed.
const minRootToken = 32

// rootToken reads the token in --root-token-file; "" if there is none.
func (c *Config) rootToken() (string, error) {
	if c.RootTokenFile == "" {
		return "", nil
	}
	text, err := os.ReadFile(c.RootTokenFile)
	if err != nil {
		return "", fmt.Errorf("--root-token-file: %w", err)
	}
	token := strings.TrimSpace(string(text))
	if len(token) < minRootToken || strings.ContainsAny(token, " \t\r\n") {
		return "", fmt.Errorf("--root-token-file: %s must have one line of %d characters or more without spaces, "+
			"for example from: openssl rand -hex 32", c.RootTokenFile, minRootToken)
	}
	return token, nil
}

func (c *Config) validateListeners() []error {
	var errs []error
	var open []string
	for _, listener := range []struct{ flag, addr string }{
		{"--http-addr", c.HTTPAddr},
		{"--raft-addr", c.RaftAddr},
	} {
		host, _, err := net.SplitHostPort(listener.addr)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s is %q; it must be host:port", listener.flag, listener.addr))
			continue
		}
		if !isLoopback(host) && c.CertsDir == "" && !c.Insecure {
			open = append(open, listener.flag+" "+listener.addr)
		}
	}
	if len(open) > 0 {
		errs = append(errs, fmt.Errorf("%s: without TLS, everyone who can reach this machine could take over the cluster. "+
			"Make certificates, and start with --certs-dir certs:\n%s\nOr add --insecure if the network is trusted",
			strings.Join(open, ", "), c.howToSecure()))
	}
	advertised := cmp.Or(c.RaftAdvertise, c.RaftAddr)
	host, port, err := net.SplitHostPort(advertised)
	number, wrong := strconv.ParseUint(port, 10, 16)
	if err != nil || c.RaftAdvertise != "" && (wrong != nil || number == 0) || isUnspecified(host) {
		errs = append(errs,
			fmt.Errorf("--raft-advertise is %q; it must be a host:port that other nodes can connect to", c.RaftAdvertise))
	}
	return errs
}

func (c *Config) validateURLs() []error {
	var errs []error
	for _, origin := range c.AllowedOrigins {
		if _, err := httpapi.ParseOrigin(origin); err != nil {
			errs = append(errs, fmt.Errorf("--allowed-origins: %w", err))
		}
	}
	if c.HTTPAdvertise != "" {
		errs = append(errs, c.checkBaseURL("--http-advertise", c.HTTPAdvertise))
	}
	for _, base := range c.Join {
		errs = append(errs, c.checkBaseURL("--join", base))
	}
	return errs
}

func (c *Config) checkBaseURL(flag, text string) error {
	u, err := url.Parse(text)
	if err != nil || !isBaseURL(u) {
		return fmt.Errorf("%s: %q is not a base URL such as %shost:port", flag, text, c.scheme())
	}
	if c.CertsDir != "" && u.Scheme != "https" {
		return fmt.Errorf("%s: %q must begin with https://, because --certs-dir turns TLS on", flag, text)
	}
	if isUnspecified(u.Hostname()) {
		return fmt.Errorf("%s: other nodes can't connect to %q; use the name or address of this machine", flag, text)
	}
	return nil
}

func isBaseURL(u *url.URL) bool {
	if u.Scheme != "http" && u.Scheme != "https" {
		return false
	}
	return u.Hostname() != "" && u.User == nil && u.Path == "" && u.RawQuery == "" && u.Fragment == ""
}

func (c *Config) validateNumbers() []error {
	var errs []error
	for _, setting := range []struct {
		flag  string
		value time.Duration
	}{
		{"--heartbeat-timeout", c.HeartbeatTimeout},
		{"--election-timeout", c.ElectionTimeout},
		{"--tick-interval", c.TickInterval},
		{"--promote-after", c.PromoteAfter},
		{"--log-write-limit", c.LogWriteLimit},
		{"--drain-time", c.DrainTime},
	} {
		if setting.value < minTimeout {
			errs = append(errs, fmt.Errorf("%s is %v; it must be at least %v", setting.flag, setting.value, minTimeout))
		}
	}
	if most := fsm.MaxTickGapMs * time.Millisecond; c.TickInterval > most { // the replicated clock would run slow
		errs = append(errs, fmt.Errorf("--tick-interval is %v; it must be at most %v", c.TickInterval, most))
	}
	if c.ElectionTimeout < c.HeartbeatTimeout {
		errs = append(errs, fmt.Errorf("--election-timeout is %v; it must be at least --heartbeat-timeout, %v",
			c.ElectionTimeout, c.HeartbeatTimeout))
	}
	for _, setting := range []struct {
		flag           string
		value, minimum int64
	}{
		{"--trailing-log-bytes", int64(c.TrailingLogBytes), 1},
		{"--snapshot-log-bytes", int64(c.SnapshotLogBytes), minSnapshotLog},
		{"--max-in-flight", int64(c.MaxInFlight), 1},
		{"--max-concurrent-writes", int64(c.MaxConcurrentWrites), 0},
	} {
		if setting.value < setting.minimum {
			errs = append(errs, fmt.Errorf("%s is %d; it must be at least %d", setting.flag, setting.value, setting.minimum))
		}
	}
	if c.Memory != 0 && c.Memory < minMemoryBudget {
		errs = append(errs, fmt.Errorf("--memory is %d; it must be at least %d", c.Memory, int64(minMemoryBudget)))
	}
	return errs
}

func (c *Config) validateWords() []error {
	var errs []error
	for _, setting := range []struct {
		flag, value string
		allowed     []string
	}{
		{"--profile", c.Profile, []string{"small", "default", "large"}},
		{"--log-format", c.LogFormat, []string{"text", "json"}},
		{"--log-level", c.LogLevel, []string{"debug", "info", "warn", "error"}},
	} {
		if !slices.Contains(setting.allowed, setting.value) {
			errs = append(errs, fmt.Errorf("%s is %q; it must be one of %s",
				setting.flag, setting.value, strings.Join(setting.allowed, ", ")))
		}
	}
	for _, option := range c.RocksDBOptions {
		if key, value, ok := strings.Cut(option, "="); !ok || key == "" || value == "" {
			errs = append(errs, fmt.Errorf("--rocksdb-option is %q; it must be NAME=VALUE", option))
		}
	}
	return errs
}

// storageOptions returns the options of package storage, for a node without models.
func (c *Config) storageOptions() storage.Options {
	return c.storageOptionsWith(c.divideMemory(int64(c.memoryLimit()), 0))
}

func (c *Config) storageOptionsWith(budget memoryBudget) storage.Options {
	options := storage.DefaultOptions()
	options.Profile = storage.Profile(c.Profile)
	options.ProfileSource = c.sources["profile"]
	options.MemoryBytes = budget.rocksDB
	options.MemorySource = c.sources["memory"]
	if c.Memory == 0 {
		options.MemorySource = "memory limit" // storage ignores this if the profile's budget applies
	}
	options.VectorBytes = budget.vectors
	options.VectorSource = c.sources["vector-memory"]
	options.NewSearchQueue = newSearchQueue
	options.Overrides = map[string]string{}
	options.OverrideSource = map[string]string{}
	for _, option := range c.RocksDBOptions {
		name, value, _ := strings.Cut(option, "=")
		options.Overrides[name] = value
		options.OverrideSource[name] = c.sources["rocksdb-option"]
	}
	return options
}

// memoryLimit is how much memory the process may use; 0 if unknown. The kernel enforces the limit of a container,
// whatever --memory-limit says.
func (c *Config) memoryLimit() uint64 {
	limit := cmp.Or(uint64(c.MemoryLimit), memory.OfMachine())
	return min(limit, cmp.Or(c.containerMemory, limit))
}

// level returns the log level, which Validate has checked.
func (c *Config) level() slog.Level {
	var level slog.Level
	_ = level.UnmarshalText([]byte(c.LogLevel))
	return level
}

// hostNames returns the names under which clients may call this node: its id, its
// machine's name, and those in its addresses.
func (c *Config) hostNames() []string {
	names := []string{c.NodeID}
	if host, err := os.Hostname(); err == nil {
		names = append(names, host)
	}
	for _, addr := range []string{c.HTTPAddr, c.RaftAdvertise} {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			names = append(names, host)
		}
	}
	for _, base := range append([]string{c.HTTPAdvertise}, c.Join...) {
		if u, err := url.Parse(base); err == nil {
			names = append(names, u.Hostname())
		}
	}
	return names
}

func isLoopback(host string) bool {
	if host == "localhost" {
		return true
	}
	ip := net.ParseIP(host)
	return ip != nil && ip.IsLoopback()
}

func isUnspecified(host string) bool {
	ip := net.ParseIP(host)
	return host == "" || ip != nil && ip.IsUnspecified()
}
