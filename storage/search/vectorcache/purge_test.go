package vectorcache

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"testing"

	"github.com/cespare/xxhash/v2"
)

// One deleted vector is too little to load a set again, so without a purge its row would stay in the file.
func TestAPurgeKeepsDeletedVectorsOutOfTheFiles(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", 4*minWriteRows, 3, 64)
	inFile := func(number uint64) bool {
		db.writeAll()
		data, _ := os.ReadFile(db.spillPath(c.ID))
		return bytes.Contains(data, binary.NativeEndian.AppendUint64(nil, xxhash.Sum64(randomVector(64, number))))
	}
	db.commit(c, []Change{{Key: Key{owner(0), 0}}})
	if !inFile(0) {
		t.Fatal("the deleted vector is not in the file before the purge")
	}
	must(t, db.Purge())
	eventually(t, "there is a file again", func() bool { return inFile(1) })
	if inFile(0) {
		t.Error("the deleted vector is in the new file")
	}
	db.check(c)
}

func TestALoadFromBeforeAPurgeWritesNoFile_Race(t *testing.T) {
	db := newDB(t)
	c := db.embed("c", 4*minWriteRows, 3, 64)
	load := db.heldLoad(c.ID, loading, true)
	must(t, db.Purge())
	if _, _, err := db.readView(t.Context(), load); !errors.Is(err, errAbandoned) || len(spillPaths(db.dir)) > 0 {
		t.Errorf("the load ended with %v, and the files are %v", err, spillPaths(db.dir))
	}
}
