package prepare

import (
	"crypto/tls"
	"encoding/base64"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cmd/internal/server/node"
)

const three = "prod n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func try(line string) (string, error) {
	var output strings.Builder
	cmd := Command()
	cmd.SetArgs(append([]string{}, strings.Fields(line)...))
	cmd.SetOut(&output)
	cmd.SilenceUsage = true
	cmd.SilenceErrors = true
	err := cmd.Execute()
	return output.String(), err
}

// prepare runs command lines, and returns the output of the last.
func prepare(t *testing.T, lines ...string) (output string) {
	t.Helper()
	for _, line := range lines {
		var err error
		if output, err = try(line); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	return output
}

// begin runs command lines in a new working directory.
func begin(t *testing.T, lines ...string) string {
	t.Helper()
	t.Chdir(t.TempDir())
	return prepare(t, lines...)
}

// tree returns the content of each file below the working directory, and "" for each folder.
func tree(t *testing.T) map[string]string {
	t.Helper()
	files := map[string]string{}
	must(t, filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && !entry.IsDir() {
			content, err = os.ReadFile(path)
		}
		files[path] = string(content)
		return err
	}))
	return files
}

// changedSince returns the paths that are new, gone or different.
func changedSince(t *testing.T, before map[string]string) []string {
	t.Helper()
	changed := tree(t)
	for path, content := range before {
		if now, found := changed[path]; found && now == content {
			delete(changed, path)
		} else {
			changed[path] = ""
		}
	}
	return slices.Sorted(maps.Keys(changed))
}

func write(t *testing.T, file, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(file), 0o700))
	must(t, os.WriteFile(file, []byte(text), 0o600))
}

// load reads a node's settings and certificates as `snipdb serve` does.
func load(t *testing.T, dir string, hosts ...string) *node.Config {
	t.Helper()
	config := new(node.Config)
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.Register(flags)
	must(t, config.Load(flags, filepath.Join(dir, nodeFile), nil))
	_, err := certs.OpenNode(config.CertsDir, config.NodeID, hosts, slog.New(slog.DiscardHandler))
	must(t, err)
	return config
}

func TestAddresses(t *testing.T) {
	for _, row := range []struct{ id, address, host, listens, api, raft string }{
		{"n1", "10.0.0.1", "10.0.0.1", "10.0.0.1:8001", "10.0.0.1:8001", "10.0.0.1:7001"},
		{"01", "DB1.example.com:9000", "db1.example.com", ":9000", "db1.example.com:9000", "db1.example.com:8000"},
		{"null", "db1:443:7001", "db1", ":443", "db1:443", "db1:7001"},
		{"1e3", "FD00:0::1", "fd00::1", "[fd00::1]:8001", "[fd00::1]:8001", "[fd00::1]:7001"},
		{"true", "[::1]:8002", "::1", "[::1]:8002", "[::1]:8002", "[::1]:7002"},
		{"a.b_c", "localhost", "localhost", "localhost:8001", "localhost:8001", "localhost:7001"},
	} {
		begin(t, "prod "+row.id+"="+row.address, "prod --host LB.example.com")
		c := load(t, "prod/"+row.id, row.host, "lb.example.com")
		got := []string{c.NodeID, c.HTTPAddr, c.HTTPAdvertise, c.RaftAdvertise}
		if want := []string{row.id, row.listens, "https://" + row.api, row.raft}; !slices.Equal(got, want) {
			t.Errorf("%s: %q; want %q", row.address, got, want)
		}
	}
}

func TestAWrongRequestSaysWhatToDoAndChangesNothing(t *testing.T) {
	begin(t, three+" --model a", "prod --shard b n5=10.0.0.5", "k8s --kubernetes")
	write(t, "home/notes.txt", "")
	before := tree(t)
	for line, want := range map[string]string{
		"":                                       "name a folder",
		"n1=10.0.0.1 n2=10.0.0.2":                "name a folder",
		"new":                                    "no cluster in new",
		"prdo --add n4=10.0.0.4":                 "no cluster in prdo",
		"prdo --shard c n6=10.0.0.6":             "no cluster in prdo",
		"prdo --renew":                           "no cluster in prdo",
		"home n1=10.0.0.1":                       "name a new folder",
		"new 10.0.0.1":                           "n1=10.0.0.1",
		"new n1=a n1=b":                          "named twice",
		"new ..=a":                               "another id",
		"new admin=a":                            "another id",
		"new nodes.yaml=a":                       "another id",
		"new n1=":                                "not an address",
		"new n1=https://a:8001":                  "not an address",
		"new n1=10.0.0.256":                      "not a host name",
		"new n1=0.0.0.0":                         "can't connect",
		"new n1=fe80::1%eth0":                    "can't connect",
		"new n1=a:70000":                         "1 to 65535",
		"new n1=a:443":                           "a:443:7001",
		"new n1=a:8001:8001":                     "different ports",
		"new n1=a n2=A":                          "a:8002",
		"new n1=a n2=a:7001":                     "both have a:7001",
		"new n1=127.0.0.1 n2=10.0.0.2":           "loopback",
		"new n1=a --backup-to /mnt":              "file:///mnt/backups",
		"new n1=a --host a:1":                    "--host",
		"prod n4=10.0.0.4":                       "add --add",
		"prod --shard b n6=10.0.0.6":             "add --add",
		"prod --add":                             "needs a node",
		"prod --shard c":                         "needs nodes",
		"prod --add --shard c n6=10.0.0.6":       "no shard c",
		"prod --shard c n1=10.0.0.9":             "unique",
		"prod n3=10.0.0.9":                       "--add n3=10.0.0.9:8001:7001 --remove n3",
		"prod n1=a n2=b n3=c":                    "in a new folder",
		"prod --remove n9":                       "n1, n2, n3, n5",
		"prod --remove n1,n2,n3":                 "without a node",
		"prod --add n6=10.0.0.6 --remove n5":     "add --shard b",
		"prod --add n6=10.0.0.6 --model another": "set model in that file",
		"prod --kubernetes":                      "another folder",
		"k8s --model a":                          "ConfigMap",
		"k8s --shard B":                          "lower-case",
	} {
		if _, err := try(line); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", line, err, want)
		}
		if changed := changedSince(t, before); len(changed) > 0 {
			t.Fatalf("%s changed %q", line, changed)
		}
	}
}

func TestOnlyTheFirstNodesOfAShardCanFormIt(t *testing.T) {
	begin(t)
	for _, step := range []struct {
		line string
		want map[string][2]int // by node: bootstrap-expect, and the number of join addresses
	}{
		{three, map[string][2]int{"n1": {3, 3}, "n3": {3, 3}}},
		{"prod --add n4=10.0.0.4", map[string][2]int{"n1": {3, 4}, "n4": {0, 4}}},
		{"prod --shard b n5=10.0.0.5", map[string][2]int{"n1": {3, 4}, "n5": {1, 5}}},
		{"prod --add n3=10.0.0.9 --remove n3", map[string][2]int{"n1": {3, 4}, "n3": {3, 4}, "n4": {0, 4}}},
		{"prod --shard b --add n5=10.0.0.5:8002 --remove n5", map[string][2]int{"n5": {1, 5}}},
		{"prod --shard b --add n5=10.0.0.55 --remove n5", map[string][2]int{"n1": {3, 4}, "n5": {0, 5}}},
		{"prod --add n8=10.0.0.8 --remove n3", map[string][2]int{"n1": {0, 4}, "n8": {0, 4}}},
		{"prod --shard b --add n6=10.0.0.6 --remove n5", map[string][2]int{"n6": {0, 5}}},
		{"prod --add n7=10.0.0.7 --remove n1,n2,n8,n4,n6 --shard default", map[string][2]int{"n7": {0, 1}}},
	} {
		prepare(t, step.line)
		for id, want := range step.want {
			if c := load(t, "prod/"+id); [2]int{c.BootstrapExpect, len(c.Join)} != want {
				t.Errorf("after %s, %s expects %d and joins %q; want %v",
					step.line, id, c.BootstrapExpect, c.Join, want)
			}
		}
		before := tree(t)
		prepare(t, step.line)
		if changed := changedSince(t, before); len(changed) > 0 {
			t.Errorf("repeating %s changed %q", step.line, changed)
		}
	}
}

// The user may run all three commands before starting any of the new machines, whose disks are empty.
func TestNodesThatAllMoveInTurnCannotFormASecondCluster(t *testing.T) {
	begin(t, three, "prod --add n1=10.0.1.1 --remove n1", "prod --add n2=10.0.1.2 --remove n2")
	if c := load(t, "prod/n1"); c.BootstrapExpect != 3 {
		t.Errorf("while n3 stays, n1 expects %d", c.BootstrapExpect)
	}
	prepare(t, "prod --add n3=10.0.1.3 --remove n3")
	for _, id := range []string{"n1", "n2", "n3"} {
		if c := load(t, "prod/"+id); c.BootstrapExpect != 0 {
			t.Errorf("after all have moved, %s expects %d", id, c.BootstrapExpect)
		}
	}
}

// The user repeats a command with the right addresses, and runs the command that the error names for a shard that has
// never run. If that removes the shard, the user repeats the corrected command once more.
func TestAMistypedAddressCanBeCorrected(t *testing.T) {
	const shard = "prod --shard b n5=10.0.0.5 n6=10.0.0.6 n7=10.0.0.7"
	for _, row := range []struct {
		before    []string
		corrected string
		nodes     []string
	}{
		{[]string{three + "3"}, three, []string{"n1", "n2", "n3"}},
		{[]string{"prod n1=10.0.0.1 n2=10.0.1.2 n3=10.0.1.3"}, three, []string{"n1", "n2", "n3"}},
		{[]string{three, shard + "7"}, shard, []string{"n5", "n6", "n7"}},
		{[]string{three, strings.ReplaceAll(shard, "10.0.0", "10.0.1")}, shard, []string{"n5", "n6", "n7"}},
		{[]string{three, strings.ReplaceAll(shard, "n7", "m7")}, shard, []string{"n5", "n6", "n7"}},
	} {
		begin(t, row.before...)
		_, err := try(row.corrected)
		if err == nil || strings.Contains(err.Error(), "delete") || !strings.Contains(err.Error(), "snipdb prepare") {
			t.Errorf("after %q: %v", row.before, err)
			continue
		}
		commands := strings.Split(err.Error(), "snipdb prepare ")
		prepare(t, commands[len(commands)-1], row.corrected)
		for _, id := range row.nodes {
			c := load(t, "prod/"+id, "10.0.0."+id[1:])
			lacks := func(other string) bool { return !slices.Contains(c.Join, "https://10.0.0."+other[1:]+":8001") }
			if c.BootstrapExpect != 3 || slices.ContainsFunc(row.nodes, lacks) {
				t.Errorf("after %q, %s expects %d and joins %q", row.before, id, c.BootstrapExpect, c.Join)
			}
		}
	}
}

func TestAdoptingACASaysWhichNamesTheCertificatesHave(t *testing.T) {
	begin(t)
	must(t, certs.CreateCA("prod/ca", "prod/ca/ca.key", time.Hour))
	if output := prepare(t, three); !strings.Contains(output, "--host") {
		t.Errorf("with a CA:\n%s", output)
	}
	if output := prepare(t, "new n1=a"); strings.Contains(output, "--host") {
		t.Errorf("without a CA:\n%s", output)
	}
}

// A folder in the place of a temporary file makes the run fail just before it writes that file.
func TestAnInterruptedRunCanBeRepeated(t *testing.T) {
	for _, file := range []string{"settings.yaml", "nodes.yaml", "n2/ca.crt", "n2/node.key", "n2/node.crt",
		"n2/snipdb.yaml", "admin/client.key", "admin/client.crt", "admin/snipctl.yaml"} {
		begin(t)
		if strings.Contains(file, "/") { // the inventory is there by then, and no folder that follows
			prepare(t, three)
			for _, dir := range []string{"n2", "n3", "admin"} {
				must(t, os.RemoveAll("prod/"+dir))
			}
		} else {
			write(t, "prod/ca.tmp/ca.key", "half of a CA")
		}
		write(t, "prod/"+file+".tmp/obstacle", "")
		if _, err := try(three); err == nil {
			t.Fatalf("the run didn't stop at %s", file)
		}
		must(t, os.RemoveAll("prod/"+file+".tmp"))
		before := tree(t)
		if output := prepare(t, three); strings.Count(output, "scp -r") != 3 {
			t.Errorf("after a stop at %s:\n%s", file, output)
		}
		for _, path := range changedSince(t, before) {
			if _, existed := before[path]; existed {
				t.Errorf("after a stop at %s, the next run changed %s", file, path)
			}
		}
		load(t, "prod/n2", "10.0.0.2")
		_, err := tls.LoadX509KeyPair("prod/admin/client.crt", "prod/admin/client.key")
		must(t, err)
	}
}

func TestRenewalChangesOnlyCertificates(t *testing.T) {
	begin(t, "prod n1=a", "k8s --kubernetes snipdb-0=a")
	_, err := certs.RenewNode("prod/n1", "prod/ca/ca.key", "n1", []string{"a"}, -time.Minute)
	must(t, err)
	before := tree(t)
	prepare(t, "prod --renew", "k8s --renew")
	want := []string{"k8s/admin/client.crt", "k8s/snipdb-0/node.crt", "k8s/snipdb-certs.yaml",
		"prod/admin/client.crt", "prod/n1/node.crt"}
	if changed := changedSince(t, before); !slices.Equal(changed, want) {
		t.Errorf("changed %q; want %q", changed, want)
	}
	load(t, "prod/n1", "a")
}

func TestAMissingOrDamagedSourceIsNotReplaced(t *testing.T) {
	for _, row := range []struct{ remove, write, want string }{
		{remove: "prod/ca", want: "put that file of the cluster's CA back"},
		{remove: "prod/nodes.yaml", want: "no nodes.yaml"},
		{write: "prod/nodes.yaml", want: "is damaged"},
		{write: "prod/n1/node.key", want: "move it away"},
		{write: "prod/n2/snipdb.yaml", want: "move your changes to prod/settings.yaml or prod/settings-n2.yaml"},
		{write: "prod/settings.yaml", want: `no setting "modle"`},
	} {
		begin(t, three)
		if row.remove != "" {
			must(t, os.RemoveAll(row.remove))
		} else {
			write(t, row.write, "modle: a\n")
		}
		before := tree(t)
		if _, err := try(three); err == nil || !strings.Contains(err.Error(), row.want) {
			t.Errorf("%+v: %v", row, err)
		}
		if changed := changedSince(t, before); len(changed) > 0 {
			t.Errorf("%+v: changed %q", row, changed)
		}
	}
}

func TestKeysStayPrivate(t *testing.T) {
	output := begin(t, three) + prepare(t, "k8s --kubernetes")
	files := tree(t)
	for path, content := range files {
		info, err := os.Stat(path)
		must(t, err)
		if public := path == "." || filepath.Ext(path) == ".crt"; !public && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has the mode %v", path, info.Mode())
		}
		if filepath.Ext(path) != ".key" {
			continue
		}
		encoded := base64.StdEncoding.EncodeToString([]byte(content))
		has := func(text string) bool { return strings.Contains(text, content) || strings.Contains(text, encoded) }
		for other, text := range files {
			isItsSecret := strings.HasPrefix(path, "k8s/snipdb-") && other == "k8s/snipdb-certs.yaml"
			if has(text) != (other == path || isItsSecret) || has(output) {
				t.Errorf("%s is in %s: %t, and in the output: %t", path, other, has(text), has(output))
			}
		}
	}
}

func TestTheUsersSettingsReachTheNodes(t *testing.T) {
	begin(t)
	const shared = "# mine\nmemory: 1GiB\nembedders:\n  e: {model: '${CONFIG_DIR}/e5', query_prefix: 'query: '}"
	write(t, "prod/settings.yaml", shared)
	write(t, "prod/settings-n2.yaml", "memory: 2GiB\ndata-dir: /mnt/disk\n")
	const store = "s3://bucket/a?region=b&use_path_style=true"
	prepare(t, three+" --backup-to "+store+" --model a/b", three+" --backup-to "+store, "prod --add n4=10.0.0.4")
	if text := tree(t)["prod/settings.yaml"]; !strings.HasPrefix(text, shared) {
		t.Errorf("settings.yaml is:\n%s", text)
	}
	dir := filepath.Join(t.TempDir(), "copy")
	must(t, os.CopyFS(dir, os.DirFS("prod/n4")))
	c := load(t, dir)
	if c.Memory != 1<<30 || c.Backup.To != store || c.Model != "a/b" || c.DataDir != dir+"/data" {
		t.Errorf("n4 has %+v", c)
	}
	if e := c.Embedders["e"]; e.Model != dir+"/e5" || *e.QueryPrefix != "query: " {
		t.Errorf("n4 has the embedder %+v", e)
	}
	if c := load(t, "prod/n2"); c.Memory != 2<<30 || c.DataDir != "/mnt/disk" {
		t.Errorf("n2 has %+v", c)
	}
	write(t, "prod/settings-n4.yaml", "bootstrap-expect: 1\n")
	if _, err := try("prod"); err == nil || !strings.Contains(err.Error(), "remove bootstrap-expect") {
		t.Errorf("a later node may form a cluster: %v", err)
	}
}

// These are the steps of CERTIFICATES.md, on a CA that was made by hand. After each, the nodes that have their new
// folders and those that don't yet must trust each other.
func TestReplacingTheCA(t *testing.T) {
	begin(t)
	must(t, certs.CreateCA("prod/ca", "prod/ca/ca.key", time.Hour))
	must(t, certs.CreateCA("new", "new/ca.key", time.Hour))
	first := tree(t)
	prepare(t, three)
	for _, step := range []struct{ file, text, line string }{
		{"prod/ca/ca.crt", first["prod/ca/ca.crt"] + first["new/ca.crt"], "prod"},
		{"prod/ca/ca.key", first["new/ca.key"], "prod --renew"},
		{"prod/ca/ca.crt", first["new/ca.crt"], "prod"},
	} {
		before := tree(t)
		write(t, step.file, step.text)
		prepare(t, step.line)
		after := tree(t)
		for _, pair := range [][2]map[string]string{{before, after}, {after, before}} {
			write(t, "prod/n1/ca.crt", pair[0]["prod/n1/ca.crt"])
			write(t, "prod/n1/node.crt", pair[1]["prod/n1/node.crt"])
			load(t, "prod/n1")
		}
		write(t, "prod/n1/node.crt", after["prod/n1/node.crt"])
	}
}

func TestTwoRunsExcludeEachOther(t *testing.T) {
	begin(t, three)
	lock, err := lockFolder("prod")
	must(t, err)
	defer lock.Close()
	if _, err := try("prod --renew"); err == nil || !strings.Contains(err.Error(), "another snipdb prepare") {
		t.Error(err)
	}
}

func TestInstructions(t *testing.T) {
	begin(t)
	for _, step := range []struct {
		line, never string
		want        []string
	}{
		{"it's n1=fd00::1 n2=b", "earlier copies", []string{`scp -r 'it'\''s/n1' '[fd00::1]:'`, "no more failures"}},
		{"local n1=localhost", "scp", []string{"snipdb serve --config local/n1/snipdb.yaml"}},
		{three, "earlier copies", []string{"serve --config n2/snipdb.yaml    # on 10.0.0.2", "token create"}},
		{"prod --add n3=10.0.0.9 --remove n3", "while the cluster runs", []string{"start or restart its other nodes"}},
		{"prod --add n4=10.0.0.4 --remove n3", "--config n1/", []string{"scp -r prod/n1", "remove n3", "new folder"}},
		{"prod --remove n3", "new folder", []string{"members remove n3"}},
		{"prod --add n2=10.0.0.9 --remove n2", "members remove", []string{"scp -r prod/n2 10.0.0.9:"}},
		{"prod --shard b n5=10.0.0.5", "scp -r prod/n1", []string{"scp -r prod/n5", "while the cluster runs"}},
		{"prod --renew", "snipdb serve", []string{"scp -r prod/n1", "scp -r prod/n5"}},
		{"prod --remove n5", "members remove", []string{"snipctl shards drain b", "never run"}},
		{"k8s --kubernetes", "scp", []string{"apply -f k8s/snipdb-certs.yaml", "deploy/kubernetes.yaml"}},
	} {
		output := prepare(t, step.line)
		lacks := func(want string) bool { return !strings.Contains(output, want) }
		if !lacks(step.never) || slices.ContainsFunc(step.want, lacks) {
			t.Errorf("%s should print %q, and not %q:\n%s", step.line, step.want, step.never, output)
		}
	}
}

func TestHarmfulChangesOfSettingsGetAWarning(t *testing.T) {
	const backup = "backup:\n  to: file:///mnt/backups\n"
	for _, row := range []struct{ file, before, after, want string }{
		{sharedFile, "", "data-dir: /fast", "for n1, n2, n3: data-dir changes from the default to /fast"},
		{ownFile("n2"), "data-dir: /fast", "", "for n2: data-dir changes from /fast to the default"},
		{sharedFile, backup, "", "for n1, n2, n3: the setting backup is gone"},
		{sharedFile, "model: a/b", `model: ""`, "the setting model is gone"},
		{sharedFile, "data-dir: /fast", "data-dir: /fast/", ""},
		{sharedFile, "", backup + "model: a/b", ""},
	} {
		begin(t)
		write(t, "prod/"+row.file, row.before)
		first := prepare(t, three)
		write(t, "prod/"+row.file, row.after)
		second := prepare(t, "prod --add n4=10.0.0.4")
		if !strings.Contains(second, row.want) || strings.Count(first+second, "\nWarning") != min(len(row.want), 1) {
			t.Errorf("%+v:\n%s\n%s", row, first, second)
		}
	}
}

func TestRenewalSaysThatTheCAExpiresFirst(t *testing.T) {
	begin(t)
	must(t, certs.CreateCA("prod/ca", "prod/ca/ca.key", 24*time.Hour))
	if output := prepare(t, three, "prod --renew"); !strings.Contains(output, "when their CA expires") {
		t.Error(output)
	}
}
