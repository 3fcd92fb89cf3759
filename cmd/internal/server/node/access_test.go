package node

import (
	"errors"
	"testing"
)

func TestTheReportHasANodeThatIsOpenBeyondLoopback(t *testing.T) {
	for _, tt := range []struct {
		name      string
		config    Config
		hasTokens bool
		want      error
	}{
		{name: "open", config: Config{HTTPAddr: "10.0.0.1:8001"}, want: errOpen},
		{name: "open on all addresses", config: Config{HTTPAddr: ":8001"}, want: errOpen},
		{name: "loopback", config: Config{HTTPAddr: "[::1]:8001"}},
		{name: "a token", config: Config{HTTPAddr: ":8001"}, hasTokens: true},
		{name: "a root token", config: Config{HTTPAddr: ":8001", RootTokenFile: "root-token"}},
		{name: "TLS", config: Config{HTTPAddr: ":8001", CertsDir: "certs"}},
	} {
		var got error
		for _, p := range tt.config.accessProbes(func() bool { return tt.hasTokens }) {
			_, got = p.Run(t.Context())
		}
		if !errors.Is(got, tt.want) {
			t.Errorf("%s: the probe found %v, want %v", tt.name, got, tt.want)
		}
	}
}
