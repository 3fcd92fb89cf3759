package files

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"
	codecs "github.com/parquet-go/parquet-go/compress"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"
)

// oldLZ4 writes the deprecated codec.
type oldLZ4 struct {
	codecs.Codec
	encode func(plain []byte) []byte
}

func (oldLZ4) CompressionCodec() format.CompressionCodec { return format.Lz4 }

func (c oldLZ4) Encode(dst, src []byte) ([]byte, error) {
	return append(dst[:0], c.encode(src)...), nil
}

func lz4Block(plain []byte) []byte {
	block, _ := parquet.Lz4Raw.Encode(nil, plain)
	return block
}

// hadoopLZ4 writes one group of two blocks.
func hadoopLZ4(plain []byte) []byte {
	out := binary.BigEndian.AppendUint32(nil, uint32(len(plain)))
	for _, part := range [][]byte{plain[:len(plain)/2], plain[len(plain)/2:]} {
		if block := lz4Block(part); len(part) > 0 {
			out = append(binary.BigEndian.AppendUint32(out, uint32(len(block))), block...)
		}
	}
	return out
}

func oldLZ4File(tb testing.TB, encode func([]byte) []byte, pageVersion int) string {
	return parquetOf(tb, parquetRows(), parquet.Compression(&oldLZ4{&parquet.Lz4Raw, encode}),
		parquet.DataPageVersion(pageVersion))
}

func TestParquetWithTheDeprecatedLZ4(t *testing.T) {
	want := remarked(t, "f.parquet", parquetOf(t, parquetRows()))
	frame := func(plain []byte) []byte {
		var b bytes.Buffer
		w := lz4.NewWriter(&b)
		if _, err := w.Write(plain); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		return b.Bytes()
	}
	for name, encode := range map[string]func([]byte) []byte{"Hadoop": hadoopLZ4, "block": lz4Block, "frame": frame} {
		for _, version := range []int{1, 2} {
			if got := remarked(t, "f.parquet", oldLZ4File(t, encode, version)); got != want {
				t.Errorf("%s, pages of version %d:\n got %s\nwant %s", name, version, got, want)
			}
		}
	}
	file := oldLZ4File(t, hadoopLZ4, 2)
	for at := range len(file) / 2 { // the pages, where any byte may be a length
		if bytes, _ := allocated("f.parquet", file[:at]+"\xff\xff\xff\x7f"+file[at+4:]); bytes > 100<<20 {
			t.Errorf("with damage at byte %d: %d MiB", at, bytes>>20)
		}
	}
	damaged := oldLZ4File(t, func(plain []byte) []byte { return hadoopLZ4(plain)[1:] }, 1)
	if got := remarked(t, "f.parquet", damaged); !strings.Contains(got, "damaged") {
		t.Errorf("damaged pages: got %s", got)
	}
}

func TestAParquetVectorIsNeverLostToItsStandIn(t *testing.T) {
	type one struct {
		Text      string    `parquet:"text"`
		Embedding []float64 `parquet:"embedding,list"`
	}
	type two struct {
		Text      string    `parquet:"text"`
		Embedding []float64 `parquet:"embedding,list"`
		Other     []float32 `parquet:"title_vector,list"`
	}
	type textless struct {
		Title     string    `parquet:"title"`
		Embedding []float32 `parquet:"embedding,list"`
	}
	for file, want := range map[string]string{
		parquetOf(t, []one{{"x", []float64{0.5, 2, 3}}}):                  "x[0.5 2 3]",
		parquetOf(t, []two{{"x", []float64{0.1, 2, 3}, []float32{4, 5}}}): `{"embedding":[0.1,2,3],"title_vector":[4,5]}`,
		parquetOf(t, []textless{{"x", []float32{0.5, 2, 3}}}):             "x[0.5 2 3]",
	} {
		if got := remarked(t, "f.parquet", file); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	dir := writeFiles(t, t.TempDir(), "f.parquet", parquetOf(t, []one{{"x", []float64{0.5, 2, 3}}}))
	for _, o := range []Options{{ID: "embedding"}, {Title: "embedding"}, {Text: []string{"text", "embedding"}}} {
		source, err := Open(filepath.Join(dir, "f.parquet"), o)
		if err != nil {
			t.Fatal(err)
		}
		if got := describe(source); !strings.Contains(got, "0.5") {
			t.Errorf("with the id %q, the title %q and the texts %q: %s", o.ID, o.Title, o.Text, got)
		}
	}
	long := parquetOf(t, slices.Repeat([]one{{"x", slices.Repeat([]float64{0.123456789}, 1536)}}, 200))
	if bytes, _ := allocated("f.parquet", long); bytes > 200*1536*100 {
		t.Errorf("each number takes %d bytes", bytes/200/1536)
	}
}

func TestANamedVectorIsNotSaidToStayMetadata(t *testing.T) {
	type row struct {
		Text     string    `parquet:"text"`
		Features []float32 `parquet:"features,list"`
	}
	for name, content := range map[string]string{
		"f.parquet": parquetOf(t, slices.Repeat([]row{{"x", []float32{0.6, 0.8}}}, 2)),
		"f.jsonl":   strings.Repeat(`{"text":"x","features":[0.6,0.8]}`+"\n", 2),
	} {
		source, err := Open(filepath.Join(writeFiles(t, t.TempDir(), name, content), name), Options{Vector: "Features"})
		if err != nil {
			t.Fatal(err)
		}
		got := describe(source)
		if strings.Count(got, "x[0.6 0.8]") != 2 || strings.Contains(fmt.Sprint(source.Notes), "stays metadata") {
			t.Errorf("%s: got %s, with the notes %v", name, got, source.Notes)
		}
	}
}

func TestAListThatIsNoVectorStaysMetadataWithANote(t *testing.T) {
	type row struct {
		Text      string    `parquet:"text"`
		Embedding []float32 `parquet:"embedding,list"`
	}
	for name, content := range map[string]string{
		"nan.parquet":   parquetOf(t, []row{{"x", []float32{0.6, float32(math.NaN())}}}),
		"null.jsonl":    `{"text":"x","embedding":[0.6,null]}`,
		"strings.jsonl": `{"text":"x","embedding":["0.6","0.8"]}`,
		"nested.jsonl":  `{"text":"x","embedding":[[0.6,0.8]]}`,
		"huge.jsonl":    `{"text":"x","embedding":[0.6,1e39]}`,
		"short.jsonl":   `{"text":"x","embedding":[0.6]}`,
	} {
		source, err := Open(filepath.Join(writeFiles(t, t.TempDir(), name, content), name), Options{})
		if err != nil {
			t.Fatal(err)
		}
		got := describe(source)
		const note = `a value of "embedding" is no vector, and stays metadata`
		if !strings.Contains(got, `"embedding":[`) || source.Notes[note] != 1 {
			t.Errorf("%s: got %s, with the notes %v", name, got, source.Notes)
		}
	}
}

func TestParquetWithHalfPrecision(t *testing.T) {
	type row struct {
		Text      string    `parquet:"text"`
		Embedding [][2]byte `parquet:"embedding,list"`
		Score     [2]byte   `parquet:"score"`
	}
	file := []byte(parquetOf(t, []row{{"x", [][2]byte{{0, 0x38}, {0, 0xbc}}, [2]byte{0, 0x41}}}))
	// The library can't write the logical type, so it is added to the footer.
	start := len(file) - 8 - int(binary.LittleEndian.Uint32(file[len(file)-8:]))
	var meta format.FileMetaData
	if err := thrift.Unmarshal(new(thrift.CompactProtocol), bytes.Clone(file[start:len(file)-8]), &meta); err != nil {
		t.Fatal(err)
	}
	for i, e := range meta.Schema {
		if e.Type.Valid && e.Type.V == format.FixedLenByteArray {
			meta.Schema[i].LogicalType.Value = &format.Float16Type{}
		}
	}
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), &meta)
	if err != nil {
		t.Fatal(err)
	}
	file = binary.LittleEndian.AppendUint32(append(file[:start], footer...), uint32(len(footer)))
	if got := remarked(t, "f.parquet", string(file)+"PAR1"); got != `f.parquet:1||x[0.5 -1]|{"score":2.5}` {
		t.Errorf("got %s", got)
	}
}

func parquetOf[T any](tb testing.TB, rows []T, options ...parquet.WriterOption) string {
	tb.Helper()
	var b bytes.Buffer
	if err := parquet.Write(&b, rows, options...); err != nil {
		tb.Fatal(err)
	}
	return b.String()
}

type parquetRow struct {
	ID        uint64    `parquet:"id"`
	Text      string    `parquet:"text,dict"`
	Embedding []float32 `parquet:"embedding,list"`
	Day       int32     `parquet:"day,date"`
	At        time.Time `parquet:"at,timestamp(millisecond)"`
	Price     int64     `parquet:"price,decimal(2:18)"`
	Raw       []byte    `parquet:"raw"`
	Parts     []struct {
		Sizes []int32 `parquet:"sizes,list"`
		Code  *string `parquet:"code,optional"`
	} `parquet:"parts,list"`
}

func parquetRows() []parquetRow {
	code := "007"
	first := parquetRow{ID: 1<<64 - 1, Text: "x", Embedding: []float32{0.1, 2}, Day: 19753,
		Price: -1234567890123456789 / 10,
		At:    time.Date(2024, 1, 31, 10, 0, 0, 5e6, time.UTC), Raw: []byte{0xff}}
	first.Parts = slices.Grow(first.Parts, 2)[:2]
	first.Parts[0].Sizes, first.Parts[1].Code = []int32{1, 2}, &code
	return []parquetRow{first, {ID: 2, Text: "y", At: time.Unix(0, 0), Raw: []byte("ok")}}
}

func TestParquet(t *testing.T) {
	const want = `18446744073709551615||x[0.1 2]|{"at":"2024-01-31T10:00:00.005Z","day":"2024-01-31",` +
		`"parts":[{"code":null,"sizes":[1,2]},{"code":"007","sizes":[]}],` +
		`"price":-1234567890123456.78,"raw":null}` + "\n" +
		`2||y⏎⏎raw: ok|` +
		`{"at":"1970-01-01T00:00:00Z","day":"1970-01-01","embedding":[],"parts":[],"price":0.00,"raw":"ok"}` +
		"\nleft out: [binary values:1]"
	for i, option := range []parquet.WriterOption{
		parquet.Compression(&parquet.Snappy), parquet.Compression(&parquet.Zstd), parquet.Compression(&parquet.Gzip),
		parquet.Compression(&parquet.Lz4Raw), parquet.DataPageVersion(1), parquet.MaxRowsPerRowGroup(1),
	} {
		if got := remarked(t, "f.parquet", parquetOf(t, parquetRows(), option)); got != want {
			t.Errorf("form %d:\n got %s\nwant %s", i, got, want)
		}
	}
	file := parquetOf(t, parquetRows(), parquet.Compression(&parquet.Lz4Raw))
	for at := range file { // try every byte, because any of them may be part of a length field
		damaged := file[:at] + "\xff\xff\xff\x7f" + file[min(at+4, len(file)):]
		if bytes, _ := allocated("f.parquet", damaged); bytes > 100<<20 {
			t.Errorf("with damage at byte %d: %d MiB", at, bytes>>20)
		}
	}
	if got := read(t, "f.parquet", file[:200], Options{}); !strings.Contains(got, "can't be read") {
		t.Errorf("half a file: %s", got)
	}
}
