package vectorcache

import (
	"bytes"
	"encoding/binary"
	"os"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/testenv"
)

func TestTheIndexFile(t *testing.T) {
	testenv.Long(t)
	const n, dim = 3000, 64
	db := newDB(t)
	c := db.embed("c", n, 3, dim)
	c.Approximate = true
	path := db.indexPath(c.ID)
	file := func() []byte {
		must(t, db.writeIndexFiles())
		data, _ := os.ReadFile(path)
		return data
	}
	has := func(number uint64) bool {
		return bytes.Contains(file(), binary.NativeEndian.AppendUint64(nil, xxhash.Sum64(randomVector(dim, number))))
	}
	// trainedOn searches, and reports whether the index was trained on so many vectors, and has got so many since.
	trainedOn := func(vectors, added int) bool {
		db.mu.Lock()
		db.opts.ApproximateFrom = 1
		db.mu.Unlock()
		db.check(c)
		index, behind := db.settledIndex(c)
		return index != nil && behind == 0 && index.Outdated(vectors/3+added) && !index.Outdated(vectors/3+added+1)
	}
	remove := func(i int) { db.commit(c, []Change{{Key: Key{owner(i % 3), uint64(i)}}}) }
	if !trainedOn(n, 0) || !has(0) {
		t.Fatal("there is no index, or no file")
	}

	db.restart()
	db.embedMore(c, 601, 3)
	remove(0)
	if !trainedOn(n, 601) || has(0) || !has(n+600) {
		t.Error("after a restart and writes, the index was trained again, or its file isn't up to date")
	}

	data := file()
	flipped := bytes.Clone(data)
	flipped[len(data)/4] ^= 1
	for _, damaged := range [][]byte{flipped, data[:len(data)/2], nil} {
		db.restart()
		must(t, os.WriteFile(path, damaged, 0o640))
		if !trainedOn(n+600, 0) {
			t.Errorf("a damaged file of %d bytes is used", len(damaged))
		}
	}
	db.restart()
	must(t, os.WriteFile(path, data, 0o640))
	db.embedMore(c, n+900, 3)
	if !trainedOn(2*n+1500, 0) {
		t.Error("a file that lacks most vectors is used")
	}

	file()
	remove(1)
	if db.setNow(time.Now().Add(rewriteAfter)); has(1) || !has(2) {
		t.Error("a deleted vector stays in the file")
	}

	remove(2)
	remove(3)
	db.training <- struct{}{}
	if must(t, db.Purge()); file() != nil {
		t.Error("centroids from before a purge are stored")
	}
	<-db.training
	if !trainedOn(2*n+1497, 0) || has(2) || !has(4) {
		t.Error("after a purge, the index isn't trained and stored again")
	}

	db.commit(c, nil, c.ID)
	if must(t, db.writeSome()); file() != nil {
		t.Error("the file of a deleted collection stays")
	}
}
