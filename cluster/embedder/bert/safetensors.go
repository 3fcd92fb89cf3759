package bert

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// maxHeaderBytes bounds the header of a safetensors file. BERT-large's has 45 KB.
const maxHeaderBytes = 16 << 20

var errNotSafetensors = errors.New(
	"it is not a safetensors file; in a clone of a Git repository, fetch it with git lfs pull")

// openSafetensors reads the header of a safetensors file. That has the length of a JSON header as 8 bytes in
// little-endian order, the header, and the values (https://github.com/huggingface/safetensors).
func openSafetensors(file io.ReaderAt, size int64) (*tensorFile, error) {
	var prefix [8]byte
	if _, err := file.ReadAt(prefix[:], 0); err != nil {
		return nil, errNotSafetensors
	}
	length := binary.LittleEndian.Uint64(prefix[:])
	if length > uint64(min(size-8, maxHeaderBytes)) {
		return nil, errNotSafetensors
	}
	var header map[string]json.RawMessage
	if err := json.NewDecoder(io.NewSectionReader(file, 8, int64(length))).Decode(&header); err != nil {
		return nil, errNotSafetensors
	}
	delete(header, "__metadata__")
	start := 8 + int64(length)
	s := &tensorFile{data: io.NewSectionReader(file, start, size-start), tensors: map[string]tensor{}}
	for name, description := range header {
		var t tensor
		if err := json.Unmarshal(description, &t); err != nil {
			return nil, fmt.Errorf("tensor %q: %w", name, err)
		}
		s.add(name, t)
	}
	return s, nil
}
