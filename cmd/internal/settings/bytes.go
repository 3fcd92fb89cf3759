package settings

import (
	"fmt"
	"strconv"
	"strings"
)

// Bytes is a flag for a number of bytes: 1GiB, 512MiB, 64KiB, 100MB or 7.
type Bytes int64

// byteUnits has longer names first, so that MiB isn't read as B.
var byteUnits = []struct {
	name string
	size int64
}{
	{"KiB", 1 << 10}, {"MiB", 1 << 20}, {"GiB", 1 << 30}, {"TiB", 1 << 40},
	{"kB", 1e3}, {"KB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12}, {"B", 1},
}

// Type is shown in the help text.
func (b *Bytes) Type() string { return "bytes" }

// String uses the largest binary unit that divides the number.
func (b *Bytes) String() string {
	n, unit := int64(*b), ""
	for _, u := range byteUnits[:4] {
		if n != 0 && int64(*b)%u.size == 0 {
			n, unit = int64(*b)/u.size, u.name
		}
	}
	return strconv.FormatInt(n, 10) + unit
}

// MarshalText and UnmarshalText are for nested settings in the file.
func (b Bytes) MarshalText() ([]byte, error) { return []byte(b.String()), nil }

func (b *Bytes) UnmarshalText(text []byte) error { return b.Set(string(text)) }

// Set parses a number with or without a unit.
func (b *Bytes) Set(text string) error {
	number, size := text, int64(1)
	for _, u := range byteUnits {
		if rest, ok := strings.CutSuffix(text, u.name); ok {
			number, size = rest, u.size
			break
		}
	}
	n, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
	if err != nil || n < 0 || n > (1<<62)/size {
		return fmt.Errorf("%q is not a number of bytes, such as 1GiB, 512MiB, 64KiB or 1000", text)
	}
	*b = Bytes(n * size)
	return nil
}
