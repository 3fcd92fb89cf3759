package peers

import (
	"encoding/binary"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
)

// Pack encodes a request or response that has several binary parts, each described by a head. The layout is: the
// length of the heads (uint32, big-endian), the heads as a JSON array, and then the parts one after the other. Unpack
// ignores unknown fields in the heads.
func Pack[Head any](heads []Head, parts [][]byte) []byte {
	text, _ := json.Marshal(heads) // can't fail: only strings and numbers
	size := 4 + len(text)
	for _, part := range parts {
		size += len(part)
	}
	out := binary.BigEndian.AppendUint32(make([]byte, 0, size), uint32(len(text)))
	out = append(out, text...)
	for _, part := range parts {
		out = append(out, part...)
	}
	return out
}

// Unpack is the reverse of Pack. size returns the size of a head's part.
func Unpack[Head any](data []byte, heads *[]Head, size func(Head) int) (parts [][]byte, err error) {
	if len(data) < 4 || uint64(len(data)-4) < uint64(binary.BigEndian.Uint32(data)) {
		return nil, errors.New("peers: a message between nodes is cut off")
	}
	end := 4 + int(binary.BigEndian.Uint32(data))
	rest := data[end:]
	if err := jsonv2.Unmarshal(data[4:end], heads); err != nil { // twice as fast as encoding/json
		return nil, fmt.Errorf("peers: the heads of a message between nodes: %w", err)
	}
	for _, head := range *heads {
		n := size(head)
		if n < 0 || n > len(rest) {
			return nil, errors.New("peers: a part of a message between nodes is cut off")
		}
		parts = append(parts, rest[:n])
		rest = rest[n:]
	}
	return parts, nil
}
