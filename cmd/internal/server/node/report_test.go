package node

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/probe"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestNodesDoNotProbeThePublishedPortsOfContainers(t *testing.T) {
	r := &reporter{s: &server{config: &Config{NodeID: "n1"}}}
	for _, c := range []struct {
		api, raft string
		probed    bool
	}{
		{"http://127.0.0.1:8002", "n2:7001", false},
		{"http://127.0.0.1:8002", "127.0.0.1:7002", true},
		{"https://n2:8001", "n2:7001", true},
	} {
		probes := r.peerProbes(&wire.Status{Nodes: []wire.NodeStatus{{ID: "n2", HTTPAddr: c.api, RaftAddr: c.raft}}})
		has := func(addr string) bool {
			return slices.ContainsFunc(probes, func(p probe.Probe) bool { return p.Subject == addr })
		}
		if has(c.api) != c.probed || !has(c.raft) {
			t.Errorf("%+v: got %+v", c, probes)
		}
	}
}

func TestANodeBeyondLoopbackProbesItsAuthentication(t *testing.T) {
	r := &reporter{s: &server{config: &Config{HTTPAddr: ":8001"}, backups: new(backups.Runner)}}
	probes := r.probes(new(wire.Status), "")
	if !slices.ContainsFunc(probes, func(p probe.Probe) bool { return p.Name == probe.Access }) {
		t.Errorf("the probes are %+v", probes)
	}
}

func TestAKeyFromAPipeIsNotReadAgain(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	_, _ = w.WriteString("key")
	_ = w.Close()
	const settings = "embedders: {e: {url: 'http://127.0.0.1:1/v1/embeddings', model: m, dimensions: 2, " +
		"api_key_file: /dev/fd/%d}}"
	config, _, err := loadConfig(t, fmt.Sprintf(settings, r.Fd()), nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := config.checkNextStart(config.reload); err != nil {
		t.Error(err)
	}
}
