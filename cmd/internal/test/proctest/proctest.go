// Package proctest runs snipdb as its users do, for tests: the built binary,
// as separate processes on free ports, with data directories of their own. A
// test can kill, stop, pause, wipe and restart each node, and talks to them
// over HTTP. Nothing in a process is faked.
//
// A package that uses it calls Main from its TestMain.
package proctest

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// The timers of the tests, instead of the defaults: a silent leader is replaced within a second, and one that waits
// half a second for the CPU or the disk stays the leader. Most tests write without retries. If the library's own timers
// start the election, it takes at most three election timeouts.
const (
	Heartbeat = 800 * time.Millisecond
	Election  = 2 * Heartbeat
)

// testArgs give a node short timeouts and small limits.
var testArgs = []string{
	"--heartbeat-timeout", Heartbeat.String(),
	"--election-timeout", Election.String(),
	"--profile", "small", "--disk-low-bytes", "1MiB", "--promote-after", "500ms",
}

// Timeout limits every wait. It only ends a test that would otherwise hang. It is not an assertion about
// speed, and is long because other programs may be using the CPU and the disk.
const Timeout = 90 * time.Second

const pollInterval = 20 * time.Millisecond

// built are the binaries of this test process.
var built = struct {
	mu    sync.Mutex // guards what follows, and is held while one is built
	dir   string     // temporary; "" if the binaries are shared
	paths map[string]string
}{paths: map[string]string{}}

// Main runs the tests of a package, keeps their result out of Go's test cache, and removes the temporary binaries.
// Use it as `func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }`.
func Main(m *testing.M) int {
	code := m.Run()
	testenv.PreventCaching()
	if code == 0 {
		code = leaked()
	}
	if built.dir != "" {
		_ = os.RemoveAll(built.dir)
	}
	return code
}

// MainOfLongTests is Main for a package whose tests run clusters for minutes. It runs no test under -short. Otherwise
// it waits for the package's turn; testenv.TakeTurn explains that, and the argument parallel.
func MainOfLongTests(m *testing.M, parallel int) int {
	flag.Parse()
	if testing.Short() {
		fmt.Println("skipped: too long for -short")
		return 0
	}
	testenv.TakeTurn(parallel)
	return Main(m)
}

// Variables that change what is tested.
const (
	serverVariable = "PROCTEST_SNIPDB" // the path of a server to test in place of a fresh build: see cmd/internal/test/mutants
	raceVariable   = "PROCTEST_RACE"   // 1: the server is built with the race detector
	keepVariable   = "PROCTEST_KEEP"   // a folder: see Keep
	binVariable    = "PROCTEST_BIN"    // a folder in which several test processes share the binaries: see build
)

// Keep is a folder for what the tests leave, even if they pass. If it is "", only
// failed tests leave something, in a folder of their own.
func Keep() string { return os.Getenv(keepVariable) }

// WithRaceDetector reports whether the server is built with the race detector.
func WithRaceDetector() bool { return os.Getenv(raceVariable) == "1" }

// Binary builds a command, once for each test process, and returns its path:
// "snipdb" or "snipctl", with the build tags given.
func Binary(tb testing.TB, name string, tags ...string) string {
	tb.Helper()
	if path := os.Getenv(serverVariable); path != "" && name == "snipdb" {
		return path
	}
	built.mu.Lock()
	defer built.mu.Unlock()
	race := WithRaceDetector() && name == "snipdb"
	key := strings.Join(append([]string{name}, tags...), "-")
	if path := built.paths[key]; path != "" {
		return path
	}
	file := key
	if race {
		file += "-race"
	}
	path, err := build(file, name, "", append(BuildFlags(tags...), fmt.Sprintf("-race=%v", race))...)
	if err != nil {
		tb.Fatal(err)
	}
	built.paths[key] = path
	return path
}

// BuildFlags returns the flags for the go command with which this test was built, with additional build tags. A test
// that builds something with other flags compiles all dependencies again, which takes minutes.
//
// The linker's -s leaves out what only debuggers read, which halves the time of a link. Stack traces still have their
// names. Only the last -ldflags of a command counts, so a caller that adds its own repeats the -s.
func BuildFlags(tags ...string) []string {
	flags := []string{"-buildvcs=false", "-ldflags=-s"}
	info, _ := debug.ReadBuildInfo() // every binary of a module has it
	for _, setting := range info.Settings {
		switch setting.Key {
		case "-trimpath":
			flags = append(flags, "-trimpath")
		case "-tags":
			tags = append([]string{setting.Value}, tags...)
		}
	}
	return append(flags, "-tags="+strings.Join(tags, ","))
}

// build builds a command from the sources in a folder; "" means these sources. It runs `go build` even if the shared
// folder has the binary already. The go command links it again only if a source has changed, so a shared binary is
// never stale.
func build(file, name, sources string, flags ...string) (string, error) {
	dir := os.Getenv(binVariable)
	if dir == "" && built.dir == "" {
		var err error
		if built.dir, err = os.MkdirTemp("", "snipdb-bin-"); err != nil {
			return "", fmt.Errorf("proctest: %w", err)
		}
	}
	path := filepath.Join(cmp.Or(dir, built.dir), file)
	// Without the lock, two test processes could both link the program, and one would replace it as the other starts it.
	lock, err := lockFile(path + ".lock")
	if err != nil {
		return "", fmt.Errorf("proctest: %w", err)
	}
	defer lock.Close()
	cmd, err := GoCommand(sources, slices.Concat([]string{"build"}, flags,
		[]string{"-o", path, "github.com/snipdb/snipdb/cmd/" + name})...)
	if err != nil {
		return "", err
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("proctest: build %s: %w\n%s", name, err, out)
	}
	return path, nil
}

// lockFile creates a file and its folder, and waits for an exclusive lock on it. Closing the file releases the lock.
func lockFile(name string) (*os.File, error) {
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return nil, err
	}
	file, err := os.Create(name)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// Options configure a cluster. The zero value is three voters with short timeouts and small limits.
type Options struct {
	// Nodes is the number of nodes that form the cluster; 0 means 3.
	Nodes int
	// Production runs the nodes as a service manager would: with the server's own defaults instead of short timeouts
	// and small limits, and each in a session of its own. Linux may divide the CPU among sessions (autogroup in
	// sched(7)), and a node would otherwise have to share its part with the clients.
	Production bool
	// Args are flags for every node. They override the default ones.
	Args []string
	// NodeArgs, if set, returns more flags for a node. It is called once,
	// before the node starts, and may change its directory.
	NodeArgs func(n *Node) []string
	// NodeEnv, if set, returns the Env of a node. It is called once.
	NodeEnv func(n *Node) []string
	// Tags are the build tags of the nodes' binary.
	Tags []string
	// TLS gives every node a certificate and the root token, and makes clients speak HTTP/2.
	TLS bool
	// NoWait lets Start return before the nodes are ready.
	NoWait bool
}

// Cluster is a set of processes. It is stopped and removed with the test.
type Cluster struct {
	Nodes []*Node
	tb    testing.TB
	dir   string
	args  []string // for every node
	each  func(n *Node) []string
	env   func(n *Node) []string
	tags  []string
	join  string
	// client sends the requests of Node.Do.
	client *http.Client
	// production is that of the Options.
	production bool
}

// Start starts a cluster and waits until all its nodes are ready.
func Start(tb testing.TB, o Options) *Cluster {
	tb.Helper()
	if o.Nodes == 0 {
		o.Nodes = 3
	}
	c := &Cluster{tb: tb, dir: tb.TempDir(), args: o.Args, each: o.NodeArgs, env: o.NodeEnv, tags: o.Tags, client: http1}
	c.production = o.Production
	if !o.Production {
		c.args = slices.Concat(testArgs, o.Args)
	}
	if o.TLS {
		c.createCA()
	}
	var join []string
	for i := range o.Nodes {
		n := c.newNode(fmt.Sprintf("n%d", i+1))
		join = append(join, n.URL)
	}
	c.join = strings.Join(join, ",")
	for _, n := range c.Nodes {
		if o.Nodes > 1 {
			n.extra = []string{"--bootstrap-expect", fmt.Sprint(o.Nodes), "--join", c.join}
		}
		n.Start()
	}
	if !o.NoWait {
		c.WaitReady()
	}
	return c
}

// AddNode makes one more node that joins the running cluster; it is not started.
func (c *Cluster) AddNode(id string, args ...string) *Node {
	c.tb.Helper()
	n := c.newNode(id)
	n.extra = append([]string{"--join", c.join}, args...)
	return n
}

// AddShard starts the nodes of a new shard, and waits until every running node reports that the shard's share of the
// slots has moved there. The nodes of a shard "b" are named b1, b2 and so on.
func (c *Cluster) AddShard(name string, nodes int) []*Node {
	c.tb.Helper()
	shard := c.StartShard(name, nodes)
	for _, n := range shard {
		n.WaitReady()
	}
	Eventually(c.tb, "shard "+name+" has its slots", func() error { return c.CheckJoined(name) })
	return shard
}

// StartShard starts the nodes of a new shard. Unlike AddShard, it doesn't wait until the shard has joined.
func (c *Cluster) StartShard(name string, nodes int) (shard []*Node) {
	c.tb.Helper()
	var join strings.Builder
	join.WriteString(c.join)
	for i := range nodes {
		n := c.newNode(fmt.Sprintf("%s%d", name, i+1))
		shard = append(shard, n)
		join.WriteString("," + n.URL)
	}
	for _, n := range shard {
		n.extra = []string{"--shard", name, "--bootstrap-expect", fmt.Sprint(nodes), "--join", join.String()}
		n.Start()
	}
	return shard
}

// CheckJoined returns nil if every running node reports that the named shard has slots, and that no slots are moving.
func (c *Cluster) CheckJoined(name string) error {
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		status, err := n.Status()
		if err != nil {
			return err
		}
		for _, s := range status.Shards {
			if s.Arriving+s.Leaving > 0 || s.Name == name && s.Slots == 0 {
				return fmt.Errorf("%s reports %+v", n.ID, s)
			}
		}
		if !slices.ContainsFunc(status.Shards, func(s wire.ShardStatus) bool { return s.Name == name }) {
			return fmt.Errorf("the shard is not in the status of %s", n.ID)
		}
	}
	return nil
}

// LoneNode makes a node that forms a cluster of its own; it is not started.
func (c *Cluster) LoneNode(id string) *Node {
	c.tb.Helper()
	return c.newNode(id)
}

// Move gives all nodes new addresses, as a cloud does with restarted machines.
// None may run.
func (c *Cluster) Move() {
	c.tb.Helper()
	var join []string
	for _, n := range c.Nodes {
		n.HTTPAddr = freeAddr(c.tb)
		n.RaftAddr = freeAddr(c.tb)
		n.URL = c.scheme() + n.HTTPAddr
		join = append(join, n.URL)
	}
	before := c.join
	c.join = strings.Join(join, ",")
	for _, n := range c.Nodes {
		for i, arg := range n.extra {
			if arg == before {
				n.extra[i] = c.join
			}
		}
	}
}

func (c *Cluster) newNode(id string) *Node {
	c.tb.Helper()
	n := &Node{
		ID:       id,
		Dir:      filepath.Join(c.dir, id),
		HTTPAddr: freeAddr(c.tb),
		RaftAddr: freeAddr(c.tb),
		cluster:  c,
		tb:       c.tb,
	}
	n.URL = c.scheme() + n.HTTPAddr
	if c.client != http1 {
		n.CreateCert()
	}
	if c.each != nil {
		n.own = c.each(n)
	}
	if c.env != nil {
		n.Env = c.env(n)
	}
	c.Nodes = append(c.Nodes, n)
	c.tb.Cleanup(n.cleanup)
	return n
}

// StartWithoutJoin is Start without the flags with which the node finds its cluster.
func (n *Node) StartWithoutJoin(more ...string) {
	n.tb.Helper()
	extra := n.extra
	defer func() { n.extra = extra }()
	n.extra = nil
	n.Start(more...)
}

// taken has the addresses that freeAddr returned. Each belongs to one node, also
// while that is down.
var taken struct {
	mu    sync.Mutex
	addrs map[string]bool
}

// freeAddr returns an address with a free port. Nobody else may take the port
// before the node starts, or while it is down. On 127.0.0.1 any outgoing
// connection could, so each test process uses a loopback address of its own,
// derived from its pid.
func freeAddr(tb testing.TB) string {
	tb.Helper()
	taken.mu.Lock()
	defer taken.mu.Unlock()
	if taken.addrs == nil {
		taken.addrs = map[string]bool{}
	}
	pid := os.Getpid()
	host := net.IPv4(127, 1+byte(pid>>16)&0x7f, byte(pid>>8), byte(pid)).String()
	for {
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			tb.Fatal(err)
		}
		addr := l.Addr().String()
		_ = l.Close()
		if !taken.addrs[addr] {
			taken.addrs[addr] = true
			return addr
		}
	}
}

// Node is one process, running or not.
type Node struct {
	ID, Dir, URL       string
	HTTPAddr, RaftAddr string
	// Env is added to the environment of the process at its next start.
	Env []string
	// Binary is the program that the next start runs; "" is the one of Options.Tags.
	Binary string
	// Syncs, if set, can delay the node's fsync calls. It takes effect at the node's next start.
	Syncs *Syncs

	tb      testing.TB
	cluster *Cluster
	extra   []string
	own     []string // from Options.NodeArgs

	mu   sync.Mutex // guards what follows
	cmd  *exec.Cmd
	done chan struct{} // closed when the process has ended
	exit error
	log  bytes.Buffer
}

// Write receives what the process logs.
func (n *Node) Write(p []byte) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.Write(p)
}

// Log returns everything that the node has logged, over all its starts.
func (n *Node) Log() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.log.String()
}

// Args is the command line of the node.
func (n *Node) Args() []string {
	args := []string{
		"serve", "--node-id", n.ID, "--data-dir", n.Dir,
		"--http-addr", n.HTTPAddr, "--raft-addr", n.RaftAddr,
	}
	if n.cluster.client != http1 {
		args = append(args, "--certs-dir", n.CertsDir(), "--root-token-file", n.cluster.rootTokenFile())
	}
	args = append(args, n.cluster.args...)
	args = append(args, n.own...)
	return append(args, n.extra...)
}

// Start starts the process and does not wait for it to be ready.
func (n *Node) Start(more ...string) {
	n.tb.Helper()
	binary := n.Binary
	if binary == "" {
		binary = Binary(n.tb, "snipdb", n.cluster.tags...)
	}
	cmd := exec.Command(binary, append(n.Args(), more...)...)
	cmd.Stdout = n
	cmd.Stderr = n
	cmd.Env = environment()
	if !n.cluster.production && n.Binary == "" {
		// A stop shouldn't wait for the test's idle connections. This is no flag in testArgs, because those are for
		// released programs too.
		cmd.Env = append(cmd.Env, "SNIPDB_DRAIN_TIME=20ms")
	}
	cmd.Env = append(cmd.Env, n.Env...)
	if slices.Contains(n.cluster.tags, "failpoints") {
		cmd.Env = append(cmd.Env, "SNIPDB_FAILPOINTS_FILE="+n.pointsFile())
	}
	// No process outlives the test, not even one that is killed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.SysProcAttr.Setsid = n.cluster.production
	cmd.WaitDelay = time.Second
	if err := n.Syncs.Start(cmd); err != nil {
		n.tb.Fatalf("proctest: start %s: %v", n.ID, err)
	}
	done := make(chan struct{})
	n.mu.Lock()
	n.cmd = cmd
	n.done = done
	n.mu.Unlock()
	go func() {
		err := cmd.Wait()
		n.mu.Lock()
		n.exit = err
		n.mu.Unlock()
		close(done)
	}()
}

// environment returns the environment of this process without settings of snipdb.
func environment() []string {
	return slices.DeleteFunc(os.Environ(), func(entry string) bool { return strings.HasPrefix(entry, "SNIPDB_") })
}

// Running reports whether the process runs.
func (n *Node) Running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cmd == nil {
		return false
	}
	select {
	case <-n.done:
		return false
	default:
		return true
	}
}

// Pid is the process's id.
func (n *Node) Pid() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cmd.Process.Pid
}

// Signal sends the process a signal.
func (n *Node) Signal(s os.Signal) {
	n.tb.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := n.cmd.Process.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		n.tb.Errorf("proctest: signal %s: %v", n.ID, err)
	}
}

// Kill ends the process with SIGKILL, as a crash would.
func (n *Node) Kill() {
	n.tb.Helper()
	n.Signal(syscall.SIGKILL)
	_ = n.Wait()
}

// Stop ends the process with SIGTERM and fails the test if it does not end
// cleanly.
func (n *Node) Stop() {
	n.tb.Helper()
	n.Signal(syscall.SIGTERM)
	if err := n.Wait(); err != nil {
		n.tb.Errorf("proctest: %s did not stop cleanly: %v", n.ID, err)
	}
}

// Wait waits until the process has ended, and returns its exit error.
func (n *Node) Wait() error {
	n.tb.Helper()
	n.mu.Lock()
	done := n.done
	n.mu.Unlock()
	select {
	case <-done:
	case <-time.After(Timeout):
		n.tb.Fatalf("proctest: %s has not ended after %v", n.ID, Timeout)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.exit
}

// cleanup kills the process if it still runs, and shows the log if the test
// failed. A data race in the node fails the test.
func (n *Node) cleanup() {
	if n.Running() {
		n.Signal(syscall.SIGCONT)
		n.Kill()
	}
	if races, first := dataRaces(n.Log()); races > 0 {
		n.tb.Errorf("proctest: %s had %d data races, the first of them:\n%s", n.ID, races, first)
	}
	if n.tb.Failed() {
		n.tb.Logf("the end of the log of %s:\n%s", n.ID, tail(n.Log(), 80))
	}
}

// raceReport matches a report of the race detector in stderr.
var raceReport = regexp.MustCompile(`(?s)WARNING: DATA RACE\n.*?(?:\n={18}|$)`)

// dataRaces returns how many a log has, and the first.
func dataRaces(log string) (count int, first string) {
	found := raceReport.FindAllString(log, -1)
	if len(found) == 0 {
		return 0, ""
	}
	const longest = 8 << 10 // bytes; two stacks, and where the goroutines began
	return len(found), found[0][:min(longest, len(found[0]))]
}

func tail(text string, lines int) string {
	all := strings.Split(text, "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// Until calls check until it returns nil. If that takes longer than wait, it returns the last error.
func Until(wait time.Duration, check func() error) error {
	for deadline := time.Now().Add(wait); ; time.Sleep(pollInterval) {
		if err := check(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

// Eventually calls check until it returns nil. After the timeout it fails the test with the last error.
func Eventually(tb testing.TB, what string, check func() error) {
	tb.Helper()
	if err := Until(Timeout, check); err != nil {
		tb.Fatalf("%s: not after %v: %v", what, Timeout, err)
	}
}
