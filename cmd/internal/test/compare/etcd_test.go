package compare

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// etcdPeer holds the name of an etcd node, and the listen address and the advertised address of its peer port.
type etcdPeer struct{ name, listens, advertised string }

func newEtcdPeers(tb testing.TB, count int) (peers []etcdPeer) {
	for i := range count {
		addr := freeAddr(tb)
		peers = append(peers, etcdPeer{name: fmt.Sprintf("e%d", i), listens: addr, advertised: addr})
	}
	return peers
}

// startEtcdNode starts a node with etcd's defaults. With forIllness, it runs as snipdb's nodes do in BenchmarkIllNode:
// in a session of its own, and with syncs that can be delayed.
func startEtcdNode(tb testing.TB, path string, self etcdPeer, all []etcdPeer, forIllness bool, flags ...string) member {
	tb.Helper()
	var cluster []string
	for _, p := range all {
		cluster = append(cluster, p.name+"=http://"+p.advertised)
	}
	m := member{url: "http://" + freeAddr(tb)}
	cmd := exec.Command(path, "--name", self.name, "--data-dir", tb.TempDir(),
		"--listen-client-urls", m.url, "--advertise-client-urls", m.url,
		"--listen-peer-urls", "http://"+self.listens, "--initial-advertise-peer-urls", "http://"+self.advertised,
		"--initial-cluster", strings.Join(cluster, ","), "--log-level", "error")
	cmd.Args = append(cmd.Args, flags...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: forIllness}
	var log strings.Builder
	cmd.Stderr = &log
	if forIllness {
		m.syncs = proctest.NewSyncs(tb)
	}
	if err := m.syncs.Start(cmd); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		http.DefaultClient.CloseIdleConnections()
		if tb.Failed() {
			tb.Logf("the log of %s:\n%s", self.name, log.String())
		}
	})
	m.pid = cmd.Process.Pid
	return m
}

// startEtcdVoters starts that many voters, and returns the leader first.
func startEtcdVoters(tb testing.TB, path string, count int, forIllness bool) (voters []member) {
	tb.Helper()
	peers := newEtcdPeers(tb, count)
	for _, p := range peers {
		voters = append(voters, startEtcdNode(tb, path, p, peers, forIllness))
	}
	leader := -1
	proctest.Eventually(tb, "etcd has a leader", func() error {
		for i, m := range voters {
			metrics, err := m.send(http.MethodGet, "/metrics", nil, attemptLimit)
			if err != nil {
				return err
			}
			if bytes.Contains(metrics, []byte("\netcd_server_is_leader 1\n")) {
				leader = i
			}
		}
		if leader < 0 {
			return errors.New("no node leads")
		}
		return nil
	})
	voters[0], voters[leader] = voters[leader], voters[0]
	return voters
}
