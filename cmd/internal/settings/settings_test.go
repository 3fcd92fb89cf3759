package settings

import (
	"slices"
	"testing"
)

// kubernetes has the variables that Kubernetes sets for the Services snipdb and snipdb-raft.
func TestUnknownIgnoresKubernetesVariables(t *testing.T) {
	kubernetes := []string{
		"SNIPDB_SERVICE_HOST=10.96.0.12", "SNIPDB_SERVICE_PORT=8001", "SNIPDB_SERVICE_PORT_HTTP=8001", "SNIPDB_PORT=tcp://10.96.0.12:8001",
		"SNIPDB_PORT_8001_TCP=tcp://10.96.0.12:8001", "SNIPDB_PORT_8001_TCP_PROTO=tcp", "SNIPDB_PORT_8001_TCP_PORT=8001",
		"SNIPDB_PORT_8001_TCP_ADDR=10.96.0.12", "SNIPDB_RAFT_SERVICE_HOST=10.96.0.13", "SNIPDB_RAFT_PORT=udp://10.96.0.13:7001",
	}
	others := []string{"SNIPDB_PORT=8001", "SNIPDB_NOD_ID=n1", "SNIPDB_NODE_ID=n1", "PATH=/bin", "SNIPCTL_X=y"}
	got, err := Read("SNIPDB", append(kubernetes, others...), "", []string{"node-id"})
	if want := []string{"SNIPDB_NOD_ID", "SNIPDB_PORT"}; err != nil || !slices.Equal(got.Unknown, want) {
		t.Errorf("got %v, %v, want %v", got.Unknown, err, want)
	}
}

func TestBytesWithUnits(t *testing.T) {
	for text, want := range map[string]int64{"1GiB": 1 << 30, "64KiB": 64 << 10, "7": 7, "3B": 3, "2MB": 2e6, "0": 0} {
		var b Bytes
		if err := b.Set(text); err != nil || int64(b) != want {
			t.Errorf("%q is %d, %v; want %d", text, b, err, want)
		}
		var again Bytes
		if err := again.Set(b.String()); err != nil || again != b {
			t.Errorf("%q is printed as %q, which is %d", text, b.String(), again)
		}
	}
	for _, text := range []string{"", "GiB", "-1", "1.5GiB", "9999999TiB", "1 GB x"} {
		var b Bytes
		if err := b.Set(text); err == nil {
			t.Errorf("%q was read as %d", text, b)
		}
	}
}
