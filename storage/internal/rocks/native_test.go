package rocks

import (
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/linxGnu/grocksdb"
)

func TestMain(m *testing.M) {
	code := m.Run()
	if n := LiveObjects(); code == 0 && n != 0 {
		fmt.Fprintf(os.Stderr, "rocks: %d C objects were not freed\n", n)
		code = 1
	}
	os.Exit(code)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open creates a database, and closes it with the test.
func open(t *testing.T, r *Config) *DB {
	s := NewShared(r)
	t.Cleanup(s.Close)
	n, err := Open(t.TempDir(), false, r, s)
	must(t, err)
	t.Cleanup(n.Close)
	return n
}

func openSmall(t *testing.T) *DB {
	r, err := Options{Profile: Small, MemoryBytes: MinMemoryBytes}.Resolve()
	must(t, err)
	return open(t, r)
}

func writeAndFlush(t *testing.T, n *DB) {
	must(t, n.db.Put(n.write, []byte("k"), []byte("v")))
	must(t, n.Flush())
}

// TestGrocksdbLayout checks what handle relies on: the first field of grocksdb's objects is the C
// pointer.
func TestGrocksdbLayout(t *testing.T) {
	for _, v := range []any{grocksdb.DB{}, grocksdb.Options{}, grocksdb.BlockBasedTableOptions{},
		grocksdb.ColumnFamilyHandle{},
		grocksdb.ReadOptions{}, grocksdb.WriteOptions{}, grocksdb.Snapshot{}} {
		f := reflect.TypeOf(v).Field(0)
		if f.Name != "c" || f.Type.Kind() != reflect.Pointer || f.Offset != 0 {
			t.Errorf("the first field of %T is %s %s: adapt handle in native.go", v, f.Name, f.Type)
		}
	}
}

func TestRocksDBHasAllProperties(t *testing.T) {
	n := openSmall(t)
	for _, name := range []string{"is-write-stopped", "actual-delayed-write-rate", "num-running-compactions",
		"num-running-flushes",
		"background-errors", "num-snapshots", "oldest-snapshot-time"} {
		if _, ok := n.db.GetIntProperty("rocksdb." + name); !ok {
			t.Errorf("RocksDB has no property %s", name)
		}
	}
	for _, name := range []string{"num-immutable-mem-table", "cur-size-all-mem-tables",
		"estimate-pending-compaction-bytes",
		"live-sst-files-size", "live-blob-file-size", "estimate-num-keys", "live-blob-file-garbage-size",
		"estimate-table-readers-mem"} {
		if _, ok := n.db.GetIntPropertyCF("rocksdb."+name, n.families[Vectors].h); !ok {
			t.Errorf("RocksDB has no property %s", name)
		}
	}
}

func TestAFailedReadIsAnnounced(t *testing.T) {
	n := openSmall(t)
	shared := n.Shared
	if len(shared.ReadFailed()) != 0 {
		t.Fatal("a failed read is announced before there is one")
	}
	for range 2 { // the second must not block, although nobody receives
		n.noteFailedGet(Meta, "key")
	}
	if len(shared.ReadFailed()) != 1 {
		t.Error("the failed read is not announced")
	}
}
