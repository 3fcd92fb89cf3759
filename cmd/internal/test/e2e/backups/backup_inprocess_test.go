package backups

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/server/offline"
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// restoreInProcess runs `snipdb restore` in this process and returns its output.
func restoreInProcess(t *testing.T, args ...string) (string, error) {
	var out strings.Builder
	cmd := offline.RestoreCommand()
	cmd.SilenceUsage = true
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	cmd.SetErr(nodetest.Log(t))
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	base, stop := nodetest.StartIn(t, t.TempDir())
	nodes := []*proctest.Node{{URL: base}}
	store := filepath.Join(t.TempDir(), "store")
	write := func(id string) {
		t.Helper()
		if status, text := nodetest.Send(t, http.MethodPut, base+Docs+"/"+id, `{"content":"a needle in `+id+`"}`); status != http.StatusCreated {
			t.Fatalf("status %d: %s", status, text)
		}
	}
	if code, out := Snipctl(t, nodes, "backup", "create"); code != 2 || !strings.Contains(out, "--to is missing") {
		t.Errorf("without any store: exit code %d\n%s", code, out)
	}
	write("first")
	first := BackupTask(t, nodes, store, "create")
	write("second")
	second := BackupTask(t, nodes, store, "create")
	if first.CopiedBytes != first.DoneBytes || second.CopiedBytes >= second.DoneBytes {
		t.Errorf("the second backup copied files that the store had: %+v, %+v", first, second)
	}
	if found := BackupTask(t, nodes, store, "list"); len(found.Backups) != 2 {
		t.Errorf("listed %+v", found.Backups)
	}
	if left := BackupTask(t, nodes, store, "prune", "--keep", "1"); len(left.Backups) != 1 {
		t.Errorf("prune --keep 1 left %+v", left.Backups)
	}
	if verified := BackupTask(t, nodes, store, "verify"); verified.Backups[0].ID != second.Backups[0].ID {
		t.Errorf("verified %+v, the newest is %+v", verified.Backups, second.Backups)
	}
	damaged := largestFile(t, store)
	flipByte(t, damaged)
	code, out := Snipctl(t, nodes, "backup", "verify", "--to", "file://"+store)
	if code != 1 {
		t.Errorf("verify of a damaged backup: exit code %d", code)
	}
	WantText(t, out, "the backup is damaged", filepath.Base(damaged))
	if _, out := Snipctl(t, nodes, "backup", "verify", "--to", "file://"+t.TempDir()); !strings.HasPrefix(out, "snipctl: verify") {
		t.Errorf("verify of an empty store prints more than an error: %s", out)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	restore := func() error {
		_, err := restoreInProcess(t, "--from", "file://"+store, "--data-dir", dir, "--node-id", "n1")
		return err
	}
	_, err := restoreInProcess(t, "--from", "file://"+store, "--data-dir", dir, "--node-id", "a b")
	if err == nil || !strings.Contains(err.Error(), "a node id") {
		t.Errorf("restored for a node that can't start: %v", err)
	}
	if err := restore(); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("restored a damaged backup: %v", err)
	}
	flipByte(t, damaged)
	d, err := datadir.Open(dir)
	if err == nil || !strings.Contains(err.Error(), "run `snipdb restore` again") {
		t.Errorf("opened the directory of a failed restore: %v", err)
	}
	if err := d.Close(); err != nil {
		t.Errorf("close it again, as a node does that can't start: %v", err)
	}
	if err := restore(); err != nil {
		t.Fatalf("restore again after a failure: %v", err)
	}
	if err := restore(); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("restore into a directory with a node's data: %v", err)
	}

	base, stop = nodetest.StartIn(t, dir)
	for _, id := range []string{"first", "second"} {
		if status, text := nodetest.Send(t, http.MethodGet, base+Docs+"/"+id, ""); status != http.StatusOK {
			t.Errorf("%s: status %d: %s", id, status, text)
		}
	}
	write("third")
	_, text := nodetest.Send(t, http.MethodPost, base+strings.TrimSuffix(Docs, "/docs")+"/search", `{"text":"needle"}`)
	var found wire.SearchResult
	if err := json.Unmarshal(text, &found); err != nil || len(found.Hits) != 3 {
		t.Errorf("the search finds %s", text)
	}
	_, text = nodetest.Send(t, http.MethodGet, base+"/v1/cluster/identity", "")
	var id wire.Identity
	if err := json.Unmarshal(text, &id); err != nil || id.ClusterID == second.Backups[0].ClusterID {
		t.Errorf("the restored node has the old cluster id: %s", text)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// A node makes backups and archives its log by itself. During a stream of writes its state hash and the
// time are noted; restored to that time, and to that index, the state has that hash.
func TestRestoreToAMoment(t *testing.T) {
	t.Parallel()
	store := "file://" + filepath.Join(t.TempDir(), "store")
	config, _, err := nodetest.LoadConfig(t, "backup: {to: '"+store+"', every: 1h, log_every: 1s}\n", nil, "--node-id", "n1",
		"--data-dir", t.TempDir(), "--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small",
		"--log-level", "warn", "--tick-interval", "300ms")
	if err != nil {
		t.Fatal(err)
	}
	base, stop := nodetest.Start(t, config, nodetest.Log(t))
	stateHash := func() wire.HashPoint {
		t.Helper()
		var status wire.Status
		if err := json.Unmarshal(nodetest.Request(t, http.MethodGet, base+"/v1/cluster/status", ""), &status); err != nil {
			t.Fatal(err)
		}
		return status.Nodes[0].State.Hash
	}
	newest := func() wire.Backup {
		t.Helper()
		all := BackupTask(t, []*proctest.Node{{URL: base}}, strings.TrimPrefix(store, "file://"), "list").Backups
		if len(all) == 0 {
			return wire.Backup{}
		}
		return all[0]
	}
	written := 0
	write := func() {
		t.Helper()
		nodetest.Request(t, http.MethodPut, fmt.Sprintf("%s%s/d%d", base, Docs, written), `{"content":"x"}`)
		written++
	}
	write()
	proctest.Eventually(t, "the node makes a backup", func() error {
		if found, err := filepath.Glob(strings.TrimPrefix(store, "file://") + "/backups/*/*"); len(found) == 0 {
			return errors.Join(err, errors.New("there is none"))
		}
		return nil
	})
	var moment time.Time
	var at wire.HashPoint
	for before := (wire.HashPoint{}); before != at || at.Index == 0; { // until no entry of the node itself came between
		write()
		before = stateHash()
		moment = time.Now()
		at = stateHash()
	}
	kept := written
	time.Sleep(2 * time.Millisecond) // log entries have times in milliseconds
	proctest.Eventually(t, "the log is archived", func() error {
		write()
		if until := newest().Until; until.Before(moment) {
			return fmt.Errorf("until %v", until)
		}
		return nil
	})
	if err := stop(); err != nil {
		t.Fatal(err)
	}

	restore := func(flag, target string) (dir, out string, err error) {
		dir = filepath.Join(t.TempDir(), "restored")
		out, err = restoreInProcess(t, "--from", store, "--data-dir", dir, "--node-id", "n1", flag, target)
		return dir, out, err
	}
	want := fmt.Sprintf("index %d, with hash %s", at.Index, at.Hash)
	_, out, err := restore("--to-index", fmt.Sprint(at.Index))
	if err != nil {
		t.Fatal(err)
	}
	WantText(t, out, want)
	dir, out, err := restore("--to-time", moment.Format(time.RFC3339Nano))
	if err != nil {
		t.Fatal(err)
	}
	WantText(t, out, want)
	_, _, err = restore("--to-time", time.Now().Add(time.Hour).Format(time.RFC3339Nano))
	if err == nil || !strings.Contains(err.Error(), "which has:") {
		t.Errorf("restored the future: %v", err)
	}
	base, stop = nodetest.StartIn(t, dir)
	for id, status := range map[int]int{kept - 1: http.StatusOK, kept: http.StatusNotFound} {
		if got, text := nodetest.Send(t, http.MethodGet, fmt.Sprintf("%s%s/d%d", base, Docs, id), ""); got != status {
			t.Errorf("document %d: status %d, want %d: %s", id, got, status, text)
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// The configuration and the commands in BACKUP.md work as they are written there, apart from the folders and the
// point in time.
func TestBackupPage(t *testing.T) {
	t.Parallel()
	const page = "../../../../../deploy/manual/BACKUP.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	store := filepath.Join(t.TempDir(), "store")
	_, yaml, _ := strings.Cut(string(text), "```yaml\n")
	yaml, _, _ = strings.Cut(yaml, "```")
	yaml = strings.ReplaceAll(yaml, "s3://my-bucket/snipdb?region=eu-central-1", "file://"+store)
	yaml = strings.ReplaceAll(yaml, "log_every: 10s", "log_every: 1s")
	config, _, err := nodetest.LoadConfig(t, yaml, nil, "--node-id", "n1", "--data-dir", t.TempDir(),
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small", "--log-level", "error")
	if err != nil {
		t.Fatal(err)
	}
	base, stop := nodetest.Start(t, config, nodetest.Log(t))
	nodetest.Request(t, http.MethodPut, base+Docs+"/before", `{"content":"x"}`)
	proctest.Eventually(t, "the schedule makes a backup", func() error {
		task := Decode[wire.BackupTask](t, nodetest.Request(t, http.MethodGet, base+"/v1/cluster/backup", ""))
		if task.Status != wire.BackupOK {
			return fmt.Errorf("%+v", task)
		}
		return nil
	})
	moment := time.Now().UTC()
	var backupID string
	proctest.Eventually(t, "the log is archived", func() error {
		nodetest.Request(t, http.MethodPut, base+Docs+"/after", `{"content":"x"}`)
		found := BackupTask(t, []*proctest.Node{{URL: base}}, store, "list")
		backupID = found.Backups[0].ID
		if until := found.Backups[0].Until; !until.After(moment) {
			return fmt.Errorf("until %v", until)
		}
		return nil
	})
	token := Decode[wire.Token](t, nodetest.Request(t, http.MethodPost, base+"/v1/tokens", `{"role":"admin"}`))

	created := time.Now()
	proctest.Eventually(t, "the token is archived", func() error {
		found := BackupTask(t, []*proctest.Node{{URL: base}}, store, "--token", token.Token, "list")
		if until := found.Backups[0].Until; !until.After(created) {
			return fmt.Errorf("until %v", until)
		}
		return nil
	})

	bin := Programs(t)
	dirs := t.TempDir()
	script := strings.NewReplacer("/mnt/backups", store, "2026-12-18T10:15:00Z", moment.Format(time.RFC3339Nano),
		"BACKUP_ID", backupID).Replace(ShellBlocks(t, page))
	restored := 0
	script = regexp.MustCompile("/var/lib/snipdb").ReplaceAllStringFunc(script, func(string) string {
		restored++
		return filepath.Join(dirs, fmt.Sprint(restored))
	})
	run := exec.CommandContext(t.Context(), "bash", "-exc", script)
	run.Env = append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "SNIPCTL_ENDPOINTS="+base, "SNIPCTL_TOKEN="+token.Token)
	out, err := run.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	WantText(t, string(out), "The revocations of tokens up to")
	WantText(t, string(out), "Restart any `snipctl import --watch`")
	if err := stop(); err != nil {
		t.Error(err)
	}
	// The second restore is from before the token was created, and its node stays closed all the same.
	root := strings.Repeat("secret", 8)
	rootFile := filepath.Join(t.TempDir(), "root-token")
	if err := os.WriteFile(rootFile, []byte(root), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"1", "2"} {
		base, stop := nodetest.StartIn(t, filepath.Join(dirs, dir))
		if got, text := nodetest.Send(t, http.MethodGet, base+Docs+"/before", ""); got != http.StatusUnauthorized {
			t.Errorf("restored %s: status %d: %s", dir, got, text)
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
		base, stop = nodetest.StartIn(t, filepath.Join(dirs, dir), "--root-token-file", rootFile)
		nodetest.Request(t, http.MethodGet, base+Docs+"/before", "", "Authorization", "Bearer "+root)
		if err := stop(); err != nil {
			t.Error(err)
		}
	}
}

// A store that could never be reached has no newest backup whose age would alert somebody.
func TestUnreachableStoreIsCounted(t *testing.T) {
	t.Parallel()
	config, _, err := nodetest.LoadConfig(t, "backup: {to: 'file:///dev/null/store', log_every: 1s}\n", nil, "--node-id", "n1",
		"--data-dir", t.TempDir(), "--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small",
		"--log-level", "error")
	if err != nil {
		t.Fatal(err)
	}
	base, stop := nodetest.Start(t, config, nodetest.Log(t))
	proctest.Eventually(t, "the failure is in the metrics", func() error {
		metrics := nodetest.Request(t, http.MethodGet, base+"/metrics?name[]=snipdb_backup_failures_total", "")
		if strings.Contains(string(metrics), "snipdb_backup_failures_total 0") {
			return fmt.Errorf("%s", metrics)
		}
		return nil
	})
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// largestFile returns the largest data file of a backup store.
func largestFile(t *testing.T, store string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(store, "data", "*-*"))
	if err != nil || len(names) == 0 {
		t.Fatal(names, err)
	}
	size := func(name string) int64 {
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	return slices.MaxFunc(names, func(a, b string) int { return int(size(a) - size(b)) })
}

// flipByte changes a byte in the middle of a file.
func flipByte(t *testing.T, name string) {
	t.Helper()
	raw, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	raw[len(raw)/2] ^= 1
	if err := os.WriteFile(name, raw, 0o600); err != nil {
		t.Fatal(err)
	}
}
