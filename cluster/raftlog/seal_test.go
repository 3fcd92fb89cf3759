package raftlog

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"

	"pgregory.net/rapid"
)

// The steps of TestFilesModel that erase entries.

// sealedLog is what a log had when it was sealed.
type sealedLog struct {
	last uint64
	// checksums are the CRC and the number of every frame that was in the files, also of deleted entries.
	checksums [][]byte
}

func (m *filesMachine) contents(rt *rapid.T) (all []byte) {
	names, err := os.ReadDir(m.dir)
	m.check(rt, err)
	for _, name := range names {
		data, err := os.ReadFile(filepath.Join(m.dir, name.Name()))
		m.check(rt, err)
		all = append(all, data...)
	}
	return all
}

func (m *filesMachine) seal(rt *rapid.T) {
	m.sealed = &sealedLog{}
	for data := m.contents(rt); len(data) > frameHeaderBytes; data = data[1:] {
		if m.f.number-binary.BigEndian.Uint64(data[8:]) < 1<<20 {
			m.sealed.checksums = append(m.sealed.checksums, data[4:frameHeaderBytes])
		}
	}
	var err error
	m.sealed.last, err = m.f.Seal()
	m.check(rt, err)
}

func (m *filesMachine) erase(rt *rapid.T) {
	if m.sealed == nil {
		rt.Skip()
	}
	m.delete(rt, 0, m.sealed.last)
	m.check(rt, m.f.RemoveSealed())
	left := m.contents(rt)
	for _, checksum := range m.sealed.checksums {
		if bytes.Contains(left, checksum) {
			rt.Fatalf("the frame %x from before the seal is still in a file", checksum)
		}
	}
}
