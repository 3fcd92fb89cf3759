package vectorcache

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

const comebackRows, comebackOwners, comebackDimension = 4 * vector.ChunkRows, 40, 256

// withSpilled returns a node whose collections have spill files. It has restarted with some bytes of memory for each
// vector of one collection.
func withSpilled(t *testing.T, bytesPerVector int64, names ...string) (*smallNode, *bytes.Buffer) {
	n := newSmallNode(t)
	for _, name := range names {
		n.embed(name, comebackRows, comebackOwners, comebackDimension)
	}
	n.pass(idleInterval)
	log := new(bytes.Buffer)
	configure := n.configure
	n.configure = func(o *Options) {
		configure(o)
		o.Log = slog.New(slog.NewTextHandler(log, nil))
	}
	n.memory = comebackRows * bytesPerVector
	n.start()
	n.pass(idleInterval)
	return n, log
}

func TestACollectionReturnsSoonAfterALowDiskWhichIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, log := withSpilled(t, 100, "c")
		c := n.colls[0]
		n.disk.Store(0)
		for i := range 8 {
			n.pass(minResidency)
			n.check(c, owner(i))
			n.check(c)
		}
		synctest.Wait()
		warnings := bytes.Count(log.Bytes(), []byte("level=WARN"))
		if lack := n.LackDisk([]snippet.Collection{*c}); n.has(c) || lack["c"] == 0 || warnings != 1 {
			t.Errorf("on a low disk, the collection is cached: %v; it lacks %v, and the log has %q", n.has(c), lack, log)
		}
		n.disk.Store(ample)
		n.pass(idleInterval + 2*writeInterval)
		if lack := n.LackDisk([]snippet.Collection{*c}); !n.has(c) || len(lack) > 0 {
			t.Errorf("later, the collection is cached: %v; it lacks %v", n.has(c), lack)
		}
	})
}

func TestADamagedFileIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, log := withSpilled(t, 100, "c")
		c := n.colls[0]
		must(t, os.Truncate(n.spillPath(c.ID), int64(fileHeaderBytes)))
		s, _ := n.snapshot(c)
		if _, err := searchOf(s, randomVector(c.Dimension, 0)).Best(t.Context(), 1); !errors.Is(err, vector.ErrDamaged) {
			t.Fatalf("a search of the truncated file: %v", err)
		}
		for range 3 {
			n.check(c)
			n.pass(minResidency)
		}
		if warnings := bytes.Count(log.Bytes(), []byte("a spill file is damaged")); warnings != 1 || !n.has(c) {
			t.Errorf("the collection is cached: %v, and the log has %q", n.has(c), log)
		}
	})
}

func TestAFileThatCannotBeWrittenIsTriedAgainEverLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, log := withSpilled(t, 100, "c")
		c := n.colls[0]
		must(t, n.RemoveFiles())
		obstacle := n.spillPath(c.ID) + "/obstacle" // not even root can replace a folder that isn't empty
		must(t, os.MkdirAll(obstacle, 0o700))
		n.pass(time.Hour)
		tries := bytes.Count(log.Bytes(), []byte("vectors again"))
		if lack := n.LackDisk([]snippet.Collection{*c}); tries < 2 || tries > 16 || lack["c"] == 0 {
			t.Errorf("the load was tried %d times in an hour, and the collection lacks %v", tries, lack)
		}
		must(t, os.Remove(obstacle))
		if n.pass(maxPause + minResidency); !n.has(c) {
			t.Errorf("the collection isn't back: %s", log)
		}
	})
}

func TestWritingResumesAfterAnErrorAndTheFilesGiveWayMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, log := withSpilled(t, 1000, "c")
		n.broken.Store(true)
		n.pass(maxPause / 2)
		n.broken.Store(false)
		n.disk.Store(0)
		if n.pass(idleInterval); len(n.filesOnDisk()) > 0 || !bytes.Contains(log.Bytes(), []byte("permission denied")) {
			t.Errorf("the files on a low disk are %v, and the log has %q", n.filesOnDisk(), log)
		}
		n.disk.Store(ample)
		if n.pass(maxPause); len(n.filesOnDisk()) != 1 {
			t.Errorf("later, the files are %v", n.filesOnDisk())
		}
	})
}

// A stop may come while a set's first chunks are being written. The set then leaves before it knows its file, and the
// round of writeFiles goes on.
func TestAStopKeepsAFileThatHasJustBeenBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSmallNode(t)
		n.embed("c", comebackRows, comebackOwners, comebackDimension)
		n.fileMu.Lock()
		n.mu.Lock()
		set := n.sets[setKey{coll: n.colls[0].ID, all: true}]
		chunks := set.Unwritten()
		n.mu.Unlock()
		_, err := n.append(new(spillFile), set.coll, set.dimension, chunks, new(int64(writeBytes)))
		n.fileMu.Unlock()
		must(t, err)
		synctest.Wait() // for the end of Warm
		n.Free()
		must(t, n.bringBack())
		if len(n.filesOnDisk()) != 1 {
			t.Errorf("after the stop, the files are %v", n.filesOnDisk())
		}
	})
}

func TestAStartLoadsACollectionAlthoughAnotherHasFilledTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if n, _ := withSpilled(t, 150, "a", "b"); !n.has(n.colls[0]) || !n.has(n.colls[1]) {
			t.Errorf("a is cached: %v, b: %v", n.has(n.colls[0]), n.has(n.colls[1]))
		}
	})
}

// With 60 bytes for each vector, only one collection fits even if it is spilled. With 350, either fits as a whole, but
// not beside the spilled other.
func TestSearchesAmongOwnersDoNotMakeCollectionsEvictEachOtherInTurn(t *testing.T) {
	for bytesPerVector, wantBoth := range map[int64]bool{60: false, 350: true} {
		synctest.Test(t, func(t *testing.T) {
			n, log := withSpilled(t, bytesPerVector, "a", "b")
			a, b := n.colls[0], n.colls[1]
			for i := range 8 {
				for j := range 5 {
					n.check(n.colls[i%2], owner((5*i+j)%comebackOwners))
				}
				n.pass(2 * minResidency)
			}
			// Before its first search, b may have been evicted once.
			loads := bytes.Count(log.Bytes(), []byte("vectors again"))
			if loads > 1 || !n.has(a) || n.has(b) != wantBoth {
				t.Errorf("%d bytes: %d loads; a is cached: %v, b: %v", bytesPerVector, loads, n.has(a), n.has(b))
			}
			n.pass(longResidency)
			n.check(b, owner(0))
			if n.pass(idleInterval); !n.has(b) {
				t.Errorf("%d bytes: a collection that nobody searches keeps the other out", bytesPerVector)
			}
		})
	}
}

func TestAnEmptiedCollectionKeepsNoFileAndNoSetsOfOwners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := withSpilled(t, 100, "c")
		c := n.colls[0]
		n.deleteWhere(c, func(Key) bool { return true }) // a rewrite follows, because both sets don't fit
		if n.pass(idleInterval); len(n.filesOnDisk()) > 0 {
			t.Errorf("the files are %v", n.filesOnDisk())
		}
		n.start()
		n.check(c, owner(0))
		n.embedMore(c, 1, 1)
		if bytes, _ := n.held(c); uint64(bytes) != n.Stats().Bytes {
			t.Errorf("the collection's set has %d bytes: %+v", bytes, n.Stats())
		}
	})
}

func TestASpillFileGoesWithItsVectors(t *testing.T) {
	for name, before := range map[string]func(*smallNode){
		"while the set is cached": func(n *smallNode) { n.limit(ample, 1) },
		"while it is spilled":     func(*smallNode) {},
		"while it is absent":      func(n *smallNode) { n.limit(0, 1) },
		"just before a restart":   func(n *smallNode) { n.Close(); n.memory = 0 },
	} {
		synctest.Test(t, func(t *testing.T) {
			n, _ := withSpilled(t, 100, "c")
			c := n.colls[0]
			before(n)
			size := n.filesOnDisk()[n.spillPath(c.ID)]
			n.deleteWhere(c, func(key Key) bool { return key.Number >= 100 })
			if n.ctx.Err() != nil {
				n.start()
			}
			n.pass(idleInterval)
			if left := n.filesOnDisk()[n.spillPath(c.ID)]; size == 0 || left > size/20 {
				t.Errorf("%s: the file had %d bytes, and has %d", name, size, left)
			}
		})
	}
}

// The disk has room for the file that is there, but for no further write.
func TestACollectionReturnsFromItsFileAlthoughThatCannotGrow(t *testing.T) {
	for _, unwritten := range []int{0, 100} {
		synctest.Test(t, func(t *testing.T) {
			n, log := withSpilled(t, 100, "c")
			c := n.colls[0]
			n.embedMore(c, unwritten, comebackOwners)
			n.disk.Store(writeBytes)
			memory := n.memory
			n.limit(0, 1)
			n.pass(idleInterval)
			n.limit(memory, 1)
			n.check(c, owner(0))
			if n.pass(idleInterval); !n.has(c) || !n.check(c) || bytes.Contains(log.Bytes(), []byte("level=WARN")) {
				t.Errorf("with %d unwritten rows, the collection is cached: %v; the log has %q", unwritten, n.has(c), log)
			}
		})
	}
}

func TestACollectionReturnsOnceTheOwnersThatFilledTheMemoryAreDeleted(t *testing.T) {
	for _, deletedWhileAbsent := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			n := newSmallNode(t)
			c := n.embed("c", comebackRows, comebackRows, 16)
			n.embedMore(c, 2*comebackRows, 1)
			if deletedWhileAbsent {
				n.limit(0, 1)
			}
			n.deleteWhere(c, func(key Key) bool { return key.Owner != owner(0) })
			n.limit(comebackRows*bytesPerOwner*3/4, 1)
			n.check(c, owner(0))
			if n.pass(minResidency); !n.has(c) {
				t.Errorf("the collection isn't back; its owners were deleted while it was absent: %v", deletedWhileAbsent)
			}
		})
	}
}

// A set has a row for each deleted vector in its file, unless so many are deleted that the load compacts the file.
func TestACollectionReturnsIfOnlyTheDeletedRowsOfItsFileDoNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSmallNode(t)
		c := n.embed("c", 4*comebackRows, 1, 16)
		n.pass(idleInterval)
		n.deleteWhere(c, func(key Key) bool { return key.Number%16 < 5 })
		n.memory = int64(c.Embedded) * vector.BytesPerSpilledVector * 5 / 4
		n.start()
		n.check(c, owner(0))
		if n.pass(minResidency); !n.has(c) {
			t.Errorf("the collection isn't back: %+v", n.Stats())
		}
	})
}

func TestASearchThatGetsNoRoomEvictsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newSmallNode(t)
		busy, idle := n.embed("busy", 900, 1, comebackDimension), n.embed("idle", 100, 1, comebackDimension)
		n.disk.Store(0)
		n.limit(int64(n.Stats().Bytes)*5/4, 1)
		n.check(busy)
		n.Close()
		left := n.embed("left out", 1000, 1, comebackDimension)
		n.start()
		for range 3 {
			n.pass(minResidency / 2)
			n.check(busy)
			if hasRoom := n.check(left, owner(0)); hasRoom || !n.has(idle) {
				t.Fatalf("the search has room: %v; the idle collection is cached: %v", hasRoom, n.has(idle))
			}
		}
	})
}

// Each collection fits as a whole, but not beside the other unless it is spilled.
func TestSearchesOfWholeCollectionsSpillRatherThanEvictEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := withSpilled(t, 350, "a", "b")
		n.check(n.colls[0])
		n.limit(0, 1)
		n.limit(comebackRows*350, 1)
		for i := range 6 {
			n.check(n.colls[i%2])
			if other := n.colls[1-i%2]; i > 0 && !n.has(other) {
				t.Fatalf("search %d has evicted %s", i, other.Name)
			}
			if i == 0 { // the clock jumps, so that b can't return before its search
				n.setNow(time.Now().Add(2 * minResidency))
			}
		}
	})
}
