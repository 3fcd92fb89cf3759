package node

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestANodeWarnsOnceEachTimeItBecomesOpen(t *testing.T) {
	// In states, "-" is a node that isn't ready, "o" one without tokens, and "t" one with tokens. want has a "!" for
	// each state that causes a warning.
	for _, tt := range []struct{ name, addr, states, want string }{
		{"a developer's node", "127.0.0.1:8001", "-oo", "..."},
		{"the last token is revoked twice", "127.0.0.1:8001", "otooto", "..!..!"},
		{"it is revoked while the node is cut off", "localhost:8001", "t--o", "...!"},
		{"an open start beyond loopback", "0.0.0.0:8001", "-oo", ".!."},
		{"a new node gets the tokens", ":8001", "--tt", "...."},
	} {
		var output bytes.Buffer
		access := newAccessLog(&Config{HTTPAddr: tt.addr}, slog.New(slog.NewTextHandler(&output, nil)))
		got := ""
		for _, state := range tt.states {
			output.Reset()
			access.observe(state != '-', state == 't')
			if strings.Contains(output.String(), "level=WARN") {
				got += "!"
			} else {
				got += "."
			}
		}
		if got != tt.want {
			t.Errorf("%s: the warnings are %s, want %s", tt.name, got, tt.want)
		}
	}
}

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
