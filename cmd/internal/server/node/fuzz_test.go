package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/pflag"
)

// FuzzConfigFile checks that no config file makes the server panic.
func FuzzConfigFile(f *testing.F) {
	f.Add([]byte("node-id: n1\ndata-dir: d\nhttp-addr: 127.0.0.1:1\njoin: [http://a:1, http://b:2]\n"))
	f.Add([]byte("memory: 1GiB\nrocksdb-option:\n- a=b\nlearner: yes\n"))
	f.Add([]byte("node-id: {a: b}\n"))
	f.Add([]byte("a: &x [*x]\n"))
	f.Add([]byte("learner:\n"))
	f.Add([]byte("join:\n- \n"))
	f.Add([]byte("---\n---\n"))
	path := filepath.Join(f.TempDir(), "snipdb.yaml")
	load := func(t *testing.T, text []byte) (*Config, error) {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			t.Fatal(err)
		}
		config, flags := new(Config), pflag.NewFlagSet("serve", pflag.ContinueOnError)
		config.Register(flags)
		return config, config.Load(flags, path, nil)
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		config, err := load(t, text)
		if err != nil {
			return
		}
		config.complete()
		if err := config.Validate(); err == nil {
			_, _ = config.storageOptions(), config.level()
		}
	})
}
