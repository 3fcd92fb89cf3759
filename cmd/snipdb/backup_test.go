package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// backupTask runs `snipctl backup` and returns the finished task.
func backupTask(t *testing.T, nodes []*proctest.Node, store string, args ...string) (task wire.BackupTask) {
	t.Helper()
	code, out := snipctl(t, nodes, append([]string{"backup", "-o", "json", "--to", "file://" + store}, args...)...)
	if code != 0 {
		t.Fatalf("backup %s: exit code %d\n%s", args, code, out)
	}
	if err := json.Unmarshal([]byte(out), &task); err != nil {
		t.Fatalf("%v in\n%s", err, out)
	}
	return task
}

func TestBackupAndRestore(t *testing.T) {
	base, stop := running(t, t.TempDir())
	nodes := []*proctest.Node{{URL: base}}
	store := filepath.Join(t.TempDir(), "store")
	write := func(id string) {
		t.Helper()
		if status, text := send(t, http.MethodPut, base+docs+"/"+id, `{"content":"a needle in `+id+`"}`); status != http.StatusCreated {
			t.Fatalf("status %d: %s", status, text)
		}
	}
	write("first")
	first := backupTask(t, nodes, store, "create")
	write("second")
	second := backupTask(t, nodes, store, "create")
	if first.CopiedBytes != first.DoneBytes || second.CopiedBytes >= second.DoneBytes {
		t.Errorf("the second backup copied files that the store had: %+v, %+v", first, second)
	}
	if found := backupTask(t, nodes, store, "list"); len(found.Backups) != 2 {
		t.Errorf("listed %+v", found.Backups)
	}
	if left := backupTask(t, nodes, store, "prune", "--keep", "1"); len(left.Backups) != 1 {
		t.Errorf("prune --keep 1 left %+v", left.Backups)
	}
	if verified := backupTask(t, nodes, store, "verify"); verified.Backups[0].ID != second.Backups[0].ID {
		t.Errorf("verified %+v, the newest is %+v", verified.Backups, second.Backups)
	}
	damaged := largestFile(t, store)
	flipByte(t, damaged)
	code, out := snipctl(t, nodes, "backup", "verify", "--to", "file://"+store)
	if code != 1 {
		t.Errorf("verify of a damaged backup: exit code %d", code)
	}
	wantText(t, out, "the backup is damaged", filepath.Base(damaged))
	if _, out := snipctl(t, nodes, "backup", "verify", "--to", "file://"+t.TempDir()); !strings.HasPrefix(out, "snipctl: verify") {
		t.Errorf("verify of an empty store prints more than an error: %s", out)
	}
	if err := stop(); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	restore := func() error {
		f := restoreFlags{from: "file://" + store, dataDir: dir, nodeID: "n1"}
		return restoreNode(t.Context(), f, testWriter{t}, testWriter{t})
	}
	invalid := restoreFlags{from: "file://" + store, dataDir: dir, nodeID: "a b"}
	if err := restoreNode(t.Context(), invalid, testWriter{t}, testWriter{t}); err == nil || !strings.Contains(err.Error(), "a node id") {
		t.Errorf("restored for a node that can't start: %v", err)
	}
	if err := restore(); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("restored a damaged backup: %v", err)
	}
	flipByte(t, damaged)
	if err := restore(); err == nil || !strings.Contains(err.Error(), "is not empty") {
		t.Errorf("restore into a directory that is not empty: %v", err)
	}
	d, err := openDataDir(dir)
	if err == nil || !strings.Contains(err.Error(), "run `snipdb restore` again") {
		t.Errorf("opened the directory of a failed restore: %v", err)
	}
	if err := d.close(); err != nil {
		t.Errorf("close it again, as a node does that can't start: %v", err)
	}
	dir = filepath.Join(t.TempDir(), "new")
	if err := restore(); err != nil {
		t.Fatal(err)
	}

	base, stop = running(t, dir)
	for _, id := range []string{"first", "second"} {
		if status, text := send(t, http.MethodGet, base+docs+"/"+id, ""); status != http.StatusOK {
			t.Errorf("%s: status %d: %s", id, status, text)
		}
	}
	write("third")
	_, text := send(t, http.MethodPost, base+strings.TrimSuffix(docs, "/docs")+"/search", `{"text":"needle"}`)
	var found wire.SearchResult
	if err := json.Unmarshal(text, &found); err != nil || len(found.Hits) != 3 {
		t.Errorf("the search finds %s", text)
	}
	_, text = send(t, http.MethodGet, base+"/v1/cluster/identity", "")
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
	store := "file://" + filepath.Join(t.TempDir(), "store")
	config, _, err := loadConfig(t, "backup: {to: '"+store+"', every: 1h, log_every: 1s}\n", nil, "--node-id", "n1",
		"--data-dir", t.TempDir(), "--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small",
		"--log-level", "warn", "--tick-interval", "300ms")
	if err != nil {
		t.Fatal(err)
	}
	base, stop := startInProcess(t, config, testWriter{t})
	stateHash := func() wire.HashPoint {
		t.Helper()
		var status wire.Status
		if err := json.Unmarshal(request(t, http.MethodGet, base+"/v1/cluster/status", ""), &status); err != nil {
			t.Fatal(err)
		}
		return status.Nodes[0].State.Hash
	}
	newest := func() wire.Backup {
		t.Helper()
		all := backupTask(t, []*proctest.Node{{URL: base}}, strings.TrimPrefix(store, "file://"), "list").Backups
		if len(all) == 0 {
			return wire.Backup{}
		}
		return all[0]
	}
	written := 0
	write := func() {
		t.Helper()
		request(t, http.MethodPut, fmt.Sprintf("%s%s/d%d", base, docs, written), `{"content":"x"}`)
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

	restore := func(target backup.Target) (dir, out string, err error) {
		dir = filepath.Join(t.TempDir(), "restored")
		var text strings.Builder
		f := restoreFlags{from: store, dataDir: dir, nodeID: "n1", target: target}
		err = restoreNode(t.Context(), f, &text, testWriter{t})
		return dir, text.String(), err
	}
	want := fmt.Sprintf("index %d, with hash %s", at.Index, at.Hash)
	_, out, err := restore(backup.Target{Index: at.Index})
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, out, want)
	dir, out, err := restore(backup.Target{Time: moment})
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, out, want)
	_, _, err = restore(backup.Target{Time: time.Now().Add(time.Hour)})
	if err == nil || !strings.Contains(err.Error(), "which has:") {
		t.Errorf("restored the future: %v", err)
	}
	base, stop = running(t, dir)
	for id, status := range map[int]int{kept - 1: http.StatusOK, kept: http.StatusNotFound} {
		if got, text := send(t, http.MethodGet, fmt.Sprintf("%s%s/d%d", base, docs, id), ""); got != status {
			t.Errorf("document %d: status %d, want %d: %s", id, got, status, text)
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// The configuration and the commands in BACKUP.md do as it says, as they are written there, but with other folders and
// another moment.
func TestBackupPage(t *testing.T) {
	const page = "../../deploy/BACKUP.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	store := filepath.Join(t.TempDir(), "store")
	_, yaml, _ := strings.Cut(string(text), "```yaml\n")
	yaml, _, _ = strings.Cut(yaml, "```")
	yaml = strings.ReplaceAll(yaml, "s3://my-bucket/snipdb?region=eu-central-1", "file://"+store)
	yaml = strings.ReplaceAll(yaml, "log_every: 10s", "log_every: 1s")
	config, _, err := loadConfig(t, yaml, nil, "--node-id", "n1", "--data-dir", t.TempDir(),
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small", "--log-level", "error")
	if err != nil {
		t.Fatal(err)
	}
	base, stop := startInProcess(t, config, testWriter{t})
	request(t, http.MethodPut, base+docs+"/before", `{"content":"x"}`)
	proctest.Eventually(t, "the schedule makes a backup", func() error {
		task := decode[wire.BackupTask](t, request(t, http.MethodGet, base+"/v1/cluster/backup", ""))
		if task.Status != wire.BackupOK {
			return fmt.Errorf("%+v", task)
		}
		return nil
	})
	moment := time.Now().UTC()
	proctest.Eventually(t, "the log is archived", func() error {
		request(t, http.MethodPut, base+docs+"/after", `{"content":"x"}`)
		found := backupTask(t, []*proctest.Node{{URL: base}}, store, "list")
		if until := found.Backups[0].Until; !until.After(moment) {
			return fmt.Errorf("until %v", until)
		}
		return nil
	})
	token := decode[wire.Token](t, request(t, http.MethodPost, base+"/v1/tokens", `{"role":"admin"}`))

	bin, dirs := t.TempDir(), t.TempDir()
	for _, name := range []string{"snipdb", "snipctl"} {
		if err := os.Symlink(proctest.Binary(t, name), filepath.Join(bin, name)); err != nil {
			t.Fatal(err)
		}
	}
	script := strings.NewReplacer("/mnt/backups", store, "2026-12-18T10:15:00Z", moment.Format(time.RFC3339Nano)).
		Replace(shellBlocks(t, page))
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
	wantText(t, string(out), "Tokens that were revoked after this state work again")
	if err := stop(); err != nil {
		t.Error(err)
	}
	// The second one is from before the token, so its node needs none.
	for dir, status := range map[string]int{"1": http.StatusUnauthorized, "2": http.StatusOK} {
		base, stop := running(t, filepath.Join(dirs, dir))
		if got, text := send(t, http.MethodGet, base+docs+"/before", ""); got != status {
			t.Errorf("restored %s: status %d, want %d: %s", dir, got, status, text)
		}
		if err := stop(); err != nil {
			t.Error(err)
		}
	}
}

// A store that could never be reached has no newest backup whose age would alert somebody.
func TestUnreachableStoreIsCounted(t *testing.T) {
	config, _, err := loadConfig(t, "backup: {to: 'file:///dev/null/store', log_every: 1s}\n", nil, "--node-id", "n1",
		"--data-dir", t.TempDir(), "--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small",
		"--log-level", "error")
	if err != nil {
		t.Fatal(err)
	}
	base, stop := startInProcess(t, config, testWriter{t})
	proctest.Eventually(t, "the failure is in the metrics", func() error {
		metrics := request(t, http.MethodGet, base+"/metrics?name[]=snipdb_backup_failures_total", "")
		if strings.Contains(string(metrics), "snipdb_backup_failures_total 0") {
			return fmt.Errorf("%s", metrics)
		}
		return nil
	})
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// Who has started a task asks for its result a moment after its end. A scheduled backup must not have taken its place.
func TestAScheduledBackupWaitsUntilAResultIsRead(t *testing.T) {
	for _, read := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			b := &backups{clock: time.Now, log: slog.New(slog.DiscardHandler), ctx: t.Context()}
			start := func(asked bool) bool {
				defer b.wait.Wait()
				_, started := b.start(wire.BackupInput{}, asked, func(context.Context) ([]backup.Backup, error) {
					return nil, nil
				})
				return started
			}
			for i := range 2 {
				if !start(true) {
					t.Fatalf("task %d, which somebody asks for, didn't start", i)
				}
			}
			if start(false) {
				t.Fatal("the result is gone")
			}
			if read {
				b.Backup()
			} else {
				time.Sleep(resultKept)
			}
			for i := range 2 {
				if !start(false) {
					t.Errorf("read %v: scheduled backup %d didn't start", read, i)
				}
			}
		})
	}
}

// largestFile returns the largest data file of a backup store.
func largestFile(t *testing.T, store string) string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(store, "data", "*"))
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

// Two leaders follow each other within one segment of the archive, and the clock of the first is three days ahead. A
// moment between their writes has all of the first and none of the second.
func TestMomentBetweenTwoLeaders(t *testing.T) {
	start := time.Date(2026, 12, 18, 10, 0, 0, 0, time.UTC)
	at := func(second int) time.Time { return start.Add(time.Duration(second) * time.Second) }
	const days = 3 * 24 * time.Hour
	files, err := raftlog.OpenFiles(t.TempDir(), raftlog.FilesOptions{})
	if err != nil {
		t.Fatal(err)
	}
	log, err := raftlog.Open(files, raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	segment := &backup.Segment{First: 11, Clock: at(30), Ahead: map[uint64]int64{7: days.Milliseconds(), 8: 0}}
	for i, e := range []struct {
		term uint64
		date time.Time
	}{{7, at(1).Add(days)}, {7, at(2).Add(days)}, {8, at(20)}, {8, at(21)}} {
		c := &command.Command{ProposedMs: e.date.UnixMilli(), Op: &command.Command_Tick{Tick: &command.Tick{}}}
		encoded, err := command.Encode(c, 1)
		if err != nil {
			t.Fatal(err)
		}
		index := segment.First + uint64(i)
		entry := &raft.Log{Index: index, Term: e.term, Type: raft.LogCommand, Data: command.AppendCommand(nil, encoded)}
		if err := log.StoreLog(entry); err != nil {
			t.Fatal(err)
		}
		record, err := log.Record(index)
		if err != nil {
			t.Fatal(err)
		}
		segment.Records = append(segment.Records, record)
	}
	store, err := backup.Open(t.Context(), "file://"+t.TempDir(), 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	part, err := store.AppendLog(t.Context(), "c", segment)
	if err != nil {
		t.Fatal(err)
	}
	found := &backup.Backup{Manifest: backup.Manifest{Taken: at(0), Index: 10}, Log: []backup.Part{part}}
	for second, want := range map[int]uint64{1: 11, 10: 12, 20: 13, 25: 14} {
		dir, err := openDataDir(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fetchLog(t.Context(), dir, store, found, backup.Target{Time: at(second)}); err != nil {
			t.Fatal(err)
		}
		restored, err := raftlog.OpenFiles(dir.log(), raftlog.FilesOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if last, _ := restored.LastIndex(); last != want {
			t.Errorf("second %d: the log ends at %d, want %d", second, last, want)
		}
		if err := errors.Join(restored.Close(), dir.close()); err != nil {
			t.Fatal(err)
		}
	}
}
