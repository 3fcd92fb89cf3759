package peers

import (
	"bytes"
	"slices"
	"testing"
)

// FuzzUnpack reads any bytes as a message between nodes.
func FuzzUnpack(f *testing.F) {
	type head struct {
		Bytes int `json:"bytes"`
	}
	size := func(h head) int { return h.Bytes }
	f.Add(Pack([]head{{1}, {}, {2}}, [][]byte{{1}, nil, {2, 3}}))
	f.Add([]byte{255, 255, 255, 255, '['})
	f.Add(append([]byte{0, 0, 0, 14}, `[{"bytes":-1}]`...))
	f.Fuzz(func(t *testing.T, data []byte) {
		var heads, again []head
		parts, err := Unpack(data, &heads, size)
		if err != nil {
			return
		}
		same, err := Unpack(Pack(heads, parts), &again, size)
		if err != nil || !slices.EqualFunc(parts, same, bytes.Equal) || !slices.Equal(heads, again) {
			t.Errorf("%+v with %q became %+v with %q, %v", heads, parts, again, same, err)
		}
	})
}
