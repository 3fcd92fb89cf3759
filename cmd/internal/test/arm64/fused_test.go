package arm64

import (
	"debug/elf"
	"debug/gosym"
	"encoding/binary"
	"regexp"
	"strings"
	"testing"
)

// exactSources are the sources that compute what is stored, or a score.
var exactSources = regexp.MustCompile(
	`^github.com/snipdb/snipdb[^/]*/(storage/|fsm/|cluster/shards/|httpapi/(wire/|search|rerank|vectors|julep))`)

// For arm64, Go compiles x*y + z to one instruction that rounds once, and for amd64 to two that round twice. A
// conversion prevents that: float64(x*y) + z. This test finds the lines that lack it, also those that no search of the
// other test reaches.
func TestNoFusedMultiplyAdd(t *testing.T) {
	file, err := elf.Open(server(t))
	must(t, err)
	defer file.Close()
	text := file.Section(".text")
	code, err := text.Data()
	must(t, err)
	lines, err := file.Section(".gopclntab").Data()
	must(t, err)
	symbols, err := file.Symbols()
	must(t, err)
	var start uint64
	for _, symbol := range symbols {
		if symbol.Name == "runtime.text" {
			start = symbol.Value
		}
	}
	table, err := gosym.NewTable(nil, gosym.NewLineTable(lines, start))
	must(t, err)

	inMath := 0
	for at := 0; at+4 <= len(code); at += 4 {
		if binary.LittleEndian.Uint32(code[at:])>>24 != 0x1f { // FMADD, FMSUB, FNMADD and FNMSUB
			continue
		}
		switch source, line, _ := table.PCToLine(text.Addr + uint64(at)); {
		case exactSources.MatchString(source):
			t.Errorf("%s:%d: a multiplication is fused with an addition; convert the product explicitly", source, line)
		case strings.HasPrefix(source, "math/"):
			inMath++
		}
	}
	if inMath == 0 {
		t.Error("found no fused instruction even in package math, so this test doesn't work")
	}
}
