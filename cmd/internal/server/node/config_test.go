package node

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/storage"
)

// loadConfig reads settings as serve does.
func loadConfig(t *testing.T, yaml string, environ []string, arguments ...string) (*Config, *pflag.FlagSet, error) {
	t.Helper()
	config := new(Config)
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.Register(flags)
	if err := flags.Parse(arguments); err != nil {
		t.Fatal(err)
	}
	file := ""
	if yaml != "" {
		file = filepath.Join(t.TempDir(), "snipdb.yaml")
		if err := os.WriteFile(file, []byte(yaml), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return config, flags, config.Load(flags, file, environ)
}

func TestPrecedenceOfSettings(t *testing.T) {
	config, _, err := loadConfig(t,
		"node-id: file\ndata-dir: file\nhttp-addr: 127.0.0.1:1\n",
		[]string{"SNIPDB_NODE_ID=environment", "SNIPDB_DATA_DIR=environment", "PATH=/bin"},
		"--node-id", "flag")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct{ name, got, want, source string }{
		{"node-id", config.NodeID, "flag", settings.Flag},
		{"data-dir", config.DataDir, "environment", settings.Environment},
		{"http-addr", config.HTTPAddr, "127.0.0.1:1", settings.File},
		{"raft-addr", config.RaftAddr, "127.0.0.1:7001", settings.Default},
	} {
		if row.got != row.want || config.sources[row.name] != row.source {
			t.Errorf("%s is %q from %s; want %q from %s", row.name, row.got, config.sources[row.name], row.want, row.source)
		}
	}
}

func TestListsAndMapsInConfigFile(t *testing.T) {
	config, _, err := loadConfig(t, `
node-id: 01
bootstrap-expect: 3
join: [http://127.0.0.1:1, "http://127.0.0.1:2"]
rocksdb-option: {max_background_jobs: 4, write_buffer_size: 64MiB}
memory: 1GiB
`, nil)
	if err != nil {
		t.Fatal(err)
	}
	if config.NodeID != "01" || config.BootstrapExpect != 3 || config.Memory != 1<<30 {
		t.Errorf("read %+v", config)
	}
	if strings.Join(config.Join, " ") != "http://127.0.0.1:1 http://127.0.0.1:2" {
		t.Errorf("join is %q", config.Join)
	}
	if o := config.storageOptions().Overrides; len(o) != 2 || o["max_background_jobs"] != "4" ||
		o["write_buffer_size"] != "64MiB" {
		t.Errorf("rocksdb-option is %q", o)
	}
}

func TestInvalidSettings(t *testing.T) {
	for _, row := range []struct {
		name, yaml  string
		environment []string
		arguments   []string
		want        string
	}{
		{"an unknown key", "nod-id: x\n", nil, nil, `no setting "nod-id"`},
		{"a key twice", "node-id: x\nnode-id: y\n", nil, nil, "node-id"},
		{"a nested map for a name", "node-id: {a: {b: c}}\n", nil, nil, "a setting can't be a"},
		{"a variable of the wrong type", "", []string{"SNIPDB_BOOTSTRAP_EXPECT=three"}, nil, "SNIPDB_BOOTSTRAP_EXPECT"},
		{"public API without certificates", "", nil, []string{"--http-addr", "0.0.0.0:8001", "--http-advertise", "http://a:8001"}, "--insecure"},
		{"public Raft port without certificates", "", nil, []string{"--node-id", "n1", "--raft-addr", "10.0.0.1:7001"}, "cert create-node n1 127.0.0.1 10.0.0.1 --certs-dir"},
		{"all addresses without certificates", "", nil, []string{"--node-id", "n1", "--http-addr", "0.0.0.0:8001", "--raft-addr", "0.0.0.0:7001"}, "cert create-node n1 HOST --certs-dir"},
		{"join over http with certificates", "", nil, []string{"--certs-dir", "certs", "--join", "http://a:8001"}, "https://"},
		{"Raft address without a host", "", nil, []string{"--insecure", "--raft-addr", ":7001"}, "--raft-advertise"},
		{"Raft address with port 0", "", nil, []string{"--raft-advertise", "a:0"}, "--raft-advertise"},
		{"Raft address with a named port", "", nil, []string{"--raft-advertise", "a:http"}, "--raft-advertise"},
		{"too many new nodes", "", nil, []string{"--bootstrap-expect", "16", "--join", "http://a:1"}, "0 to 15"},
		{"API address without a host", "", nil, []string{"--insecure", "--http-addr", ":8001"}, "--http-advertise"},
		{"election timeout below the heartbeat", "", nil, []string{"--heartbeat-timeout", "3s"}, "--election-timeout"},
		{"ticks too rare for the replicated clock", "", nil, []string{"--tick-interval", "61s"}, "at most 1m0s"},
		{"three nodes and no join address", "", nil, []string{"--bootstrap-expect", "3"}, "--join"},
		{"a learner without a cluster", "", nil, []string{"--learner"}, "--join"},
		{"a learner that bootstraps", "", nil, []string{"--learner", "--join", "http://a:1", "--bootstrap-expect", "3"}, "can't form a cluster"},
		{"an unknown profile", "", nil, []string{"--profile", "huge"}, "small, default, large"},
		{"a RocksDB option without a value", "", nil, []string{"--rocksdb-option", "max_open_files"}, "NAME=VALUE"},
		{"join without a scheme", "", nil, []string{"--join", "127.0.0.1:8001"}, "http://host:port"},
		{"join without a host", "", nil, []string{"--join", "http://"}, "http://host:port"},
		{"join with only a port", "", nil, []string{"--join", "http://:8001"}, "http://host:port"},
		{"join with a path", "", nil, []string{"--join", "http://a:8001/v1"}, "http://host:port"},
		{"join with a query", "", nil, []string{"--join", "http://a:8001/?x=y"}, "http://host:port"},
		{"an embedder without dimensions", "embedders: {e: {url: 'http://127.0.0.1:1/v1/embeddings', model: m}}\n", nil, nil, "e: dimensions is 0"},
		{"an embedder with an unknown key", "embedders: {e: {modle: m}}\n", nil, nil, "modle"},
		{"an embedder whose API key is not set", "embedders: {e: {url: 'https://a/', model: m, dimensions: 2, api_key_env: KEY}}\n", nil, nil, "no key in KEY"},
		{"an API key in the URL", "embedders: {e: {url: 'https://a/?api-key=x', model: m, dimensions: 2}}\n", nil, nil, "api_key_env"},
		{"an API key over http", "embedders: {e: {url: 'http://a/', model: m, dimensions: 2, api_key_env: KEY}}\n", []string{"KEY=k"}, nil, "unencrypted"},
		{"backups to nowhere", "backup: {every: 1h}\n", nil, nil, "not the URL of a folder or bucket"},
		{"backups with a secret in the URL", "backup: {to: 's3://key:secret@b'}\n", nil, nil, "has no credentials"},
		{"backups that are not kept", "backup: {to: 'file:///b', keep: {hourly: 0, daily: 0, weekly: 0}}\n", nil, nil, "one must be at least 1"},
		{"backups with an unknown key", "backup: {to: 'file:///b', keep: {monthly: 1}}\n", nil, nil, "monthly"},
		{"no root token file", "", nil, []string{"--root-token-file", "/nowhere"}, "--root-token-file"},
		{"an empty root token", "", nil, []string{"--root-token-file", "/dev/null"}, "openssl rand"},
		{"no requests in flight", "", nil, []string{"--max-in-flight", "0"}, "--max-in-flight is 0"},
	} {
		t.Run(row.name, func(t *testing.T) {
			_, _, err := loadConfig(t, row.yaml, row.environment, row.arguments...)
			if err == nil || !strings.Contains(err.Error(), row.want) {
				t.Fatalf("got %v; want an error with %q", err, row.want)
			}
		})
	}
	if err := new(Config).Load(pflag.NewFlagSet("", pflag.ContinueOnError), "/nowhere/snipdb.yaml", nil); err == nil {
		t.Error("no error for a missing config file")
	}
}

// The error ends up in the log. The key may follow from a mistake: it belongs into a file or a variable.
func TestErrorsDoNotQuoteSecrets(t *testing.T) {
	for _, yaml := range []string{
		"embedders:\n  e:\n    api_key: sk-secret\n",
		"backup:\n  password: sk-secret\n",
		"token: sk-secret\n  node-id: [\n",
	} {
		if _, _, err := loadConfig(t, yaml, nil); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("got %v", err)
		}
	}
}

// For a Service called snipdb, Kubernetes sets variables such as SNIPDB_PORT in every container. They
// are ignored, and no setting may have such a name. Other unknown variables are reported, not fatal.
func TestUnknownEnvironmentVariables(t *testing.T) {
	config, flags, err := loadConfig(t, "",
		[]string{"SNIPDB_SERVICE_HOST=10.96.0.12", "SNIPDB_PORT=tcp://10.96.0.12:8001",
			"SNIPDB_PORT_8001_TCP=tcp://10.96.0.12:8001", "SNIPDB_CONFIG=", "SNIPDB_NOD_ID=x", "SNIPDB_NODE_ID=y",
			"SNIPDB_BACKUP=file:///b"}) // backup exists in the file only
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(config.unknownVariables, " "); got != "SNIPDB_BACKUP SNIPDB_NOD_ID" || config.NodeID != "y" {
		t.Errorf("unknown variables: %s; node id %s", got, config.NodeID)
	}
	flags.VisitAll(func(flag *pflag.Flag) {
		if name := settings.Variable("SNIPDB", flag.Name); settings.FromService(name, "tcp://10.96.0.12:8001") {
			t.Errorf("Kubernetes may set %s: rename the setting", name)
		}
	})
}

func TestAllInvalidSettingsAreReported(t *testing.T) {
	_, _, err := loadConfig(t, "", nil, "--profile", "huge", "--log-level", "loud", "--node-id", "a b")
	for _, want := range []string{"--profile", "--log-level", "--node-id"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error does not name %s: %v", want, err)
		}
	}
}

func TestDefaultsAreForASingleNode(t *testing.T) {
	config, _, err := loadConfig(t, "", nil)
	if err != nil {
		t.Fatal(err)
	}
	if config.BootstrapExpect != 1 || config.HTTPAdvertise != "http://127.0.0.1:8001" ||
		config.RaftAdvertise != "127.0.0.1:7001" {
		t.Errorf("completed to %+v", config)
	}
}

func TestTrailingSlashesOfURLsAreRemoved(t *testing.T) {
	config, _, err := loadConfig(t, "", nil, "--join", "http://a:1/,http://b:2", "--http-advertise", "http://a:1//")
	if err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(append(config.Join, config.HTTPAdvertise), " "); got != "http://a:1 http://b:2 http://a:1" {
		t.Errorf("got %s", got)
	}
}

func TestThePasswordOfAStoreIsNotShown(t *testing.T) {
	for store, valid := range map[string]bool{
		"s3://b?endpoint=https://me:hunter2@host": true,
		"s4://b?endpoint=https://me:hunter2@host": false,
		"s3://me:hunter2/@b":                      false,
		"file:///mnt/backups?password=hunter2":    false,
	} {
		config, flags, err := loadConfig(t, "backup: {to: '"+store+"'}\n", nil, "--node-id", "n1")
		if (err == nil) != valid {
			t.Fatalf("%s: %v", store, err)
		}
		var shown bytes.Buffer
		if err != nil {
			shown.WriteString(err.Error())
		} else if err := config.Print(&shown, flags); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(shown.String(), "hunter2") {
			t.Errorf("%s is shown in:\n%s", store, shown.String())
		}
	}
}

// The output of --print-config is a config file with the same settings.
func TestPrintedConfigReadsBack(t *testing.T) {
	first, flags, err := loadConfig(t, "", nil, "--node-id", "n1", "--bootstrap-expect", "3", "--memory", "1GiB",
		"--join", "http://127.0.0.1:1,http://127.0.0.1:2", "--rocksdb-option", "max_open_files=99", "--rocksdb-option",
		"max_background_jobs=3")
	if err != nil {
		t.Fatal(err)
	}
	var printed bytes.Buffer
	if err := first.Print(&printed, flags); err != nil {
		t.Fatal(err)
	}
	second, flags, err := loadConfig(t, printed.String(), nil)
	if err != nil {
		t.Fatalf("%v in\n%s", err, printed.String())
	}
	var again bytes.Buffer
	if err := second.Print(&again, flags); err != nil {
		t.Fatal(err)
	}
	strip := func(s string) string {
		for _, source := range []string{settings.Flag, settings.File, settings.Default} {
			s = strings.ReplaceAll(strings.ReplaceAll(s, " # "+source, ""), ", for this machine", "")
		}
		return s
	}
	if strip(printed.String()) != strip(again.String()) {
		t.Errorf("printed\n%s\nread back\n%s", printed.String(), again.String())
	}
	// Defaults that depend on the machine are printed as their value, not as 0.
	if strings.Contains(printed.String(), `: "0"`) {
		t.Errorf("a default is printed as 0:\n%s", printed.String())
	}
	if !strings.Contains(printed.String(), `node-id: "n1" # flag`) {
		t.Errorf("the source of node-id is missing:\n%s", printed.String())
	}
}

// `snipctl status --storage` shows these sources.
func TestStorageOptionsNameTheirSource(t *testing.T) {
	for name, row := range map[string]struct {
		yaml        string
		environment []string
		arguments   []string
		want        map[string]storage.OptionValue
	}{
		"nothing set": {"", nil, nil, map[string]storage.OptionValue{
			"profile": {Value: "default", Source: "default"}, "memory_bytes": {Value: "1GiB", Source: "profile default"}, "max_open_files": {Value: "4096", Source: "profile default"}}},
		"flags": {"", nil,
			[]string{"--profile", "small", "--memory", "128MiB", "--rocksdb-option", "max_open_files=99"},
			map[string]storage.OptionValue{
				"profile": {Value: "small", Source: "flag"}, "memory_bytes": {Value: "128MiB", Source: "flag"}, "max_open_files": {Value: "99", Source: "flag"}}},
		"environment": {"",
			[]string{"SNIPDB_PROFILE=small", "SNIPDB_MEMORY=128MiB", "SNIPDB_ROCKSDB_OPTION=max_open_files=99"}, nil,
			map[string]storage.OptionValue{
				"profile": {Value: "small", Source: "environment"}, "memory_bytes": {Value: "128MiB", Source: "environment"}, "max_open_files": {Value: "99", Source: "environment"}}},
		"file": {"profile: large\nmemory: 2GiB\nrocksdb-option: {max_open_files: 99}\n", nil, nil,
			map[string]storage.OptionValue{
				"profile": {Value: "large", Source: "file"}, "memory_bytes": {Value: "2GiB", Source: "file"}, "max_open_files": {Value: "99", Source: "file"}}},
		"all three": {"memory: 2GiB\n", []string{"SNIPDB_PROFILE=small"},
			[]string{"--rocksdb-option", "max_open_files=99"}, map[string]storage.OptionValue{
				"profile": {Value: "small", Source: "environment"}, "memory_bytes": {Value: "2GiB", Source: "file"}, "max_open_files": {Value: "99", Source: "flag"},
				"max_background_jobs": {Value: "2", Source: "profile small"}, "block_cache_bytes": {Value: "1GiB", Source: "memory budget"}}},
	} {
		config, _, err := loadConfig(t, row.yaml, row.environment, row.arguments...)
		if err != nil {
			t.Fatal(err)
		}
		got := config.storageOptions().Effective()
		for option, want := range row.want {
			if got[option] != want {
				t.Errorf("%s: %s is %+v, want %+v", name, option, got[option], want)
			}
		}
	}
}
