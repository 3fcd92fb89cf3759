package parquet

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"slices"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// Of the deprecated codec LZ4, which Spark and Hive write, the Parquet library reads neither frames nor Hadoop's groups
// of several blocks. It can't be given another codec, so this file converts such a file to Snappy, in memory.

func hasOldLZ4(meta *format.FileMetaData) bool {
	isOld := func(c format.ColumnChunk) bool { return c.MetaData.Codec == format.Lz4 }
	return slices.ContainsFunc(meta.RowGroups, func(group format.RowGroup) bool {
		return slices.ContainsFunc(group.Columns, isOld)
	})
}

// withoutOldLZ4 returns a copy of a file that checkParquet has accepted. It changes meta to describe the copy.
func withoutOldLZ4(file *io.SectionReader, meta *format.FileMetaData) (*io.SectionReader, error) {
	out := []byte(parquetMagic)
	for _, group := range meta.RowGroups {
		for i := range group.Columns {
			chunk := &group.Columns[i].MetaData
			start := int64(len(out))
			var err error
			out, err = appendPages(out, file, chunk)
			if err != nil {
				return nil, err
			}
			// The library reads the pages in order, and recognises a dictionary by its header.
			chunk.DataPageOffset = start
			chunk.DictionaryPageOffset = 0
			chunk.TotalCompressedSize = int64(len(out)) - start
			if chunk.Codec == format.Lz4 {
				chunk.Codec = format.Snappy
			}
		}
	}
	footer, err := thrift.Marshal(new(thrift.CompactProtocol), meta)
	out = append(out, footer...)
	out = binary.LittleEndian.AppendUint32(out, uint32(len(footer)))
	out = append(out, parquetMagic...)
	return io.NewSectionReader(bytes.NewReader(out), 0, int64(len(out))), err
}

// appendPages appends the pages of a column chunk, with Snappy instead of LZ4.
func appendPages(out []byte, file *io.SectionReader, chunk *format.ColumnMetaData) ([]byte, error) {
	at := firstPage(chunk)
	for end := at + chunk.TotalCompressedSize; at < end; {
		header, n, err := pageHeader(file, at, end)
		if err != nil {
			return nil, err
		}
		if len(out)+int(max(header.CompressedPageSize, header.UncompressedPageSize)) > limit.MaxInMemory {
			return nil, fmt.Errorf("it has the deprecated codec LZ4 and more than %d MiB; write it with another codec",
				limit.MaxInMemory>>20)
		}
		page := make([]byte, header.CompressedPageSize)
		if _, err := file.ReadAt(page, at+n); err != nil {
			return nil, err
		}
		// A converted page loses its checksum, so the library can't verify it later.
		if header.CRC != 0 && uint32(header.CRC) != crc32.ChecksumIEEE(page) {
			return nil, errParquetSizes
		}
		at += n + int64(len(page))
		if levels := uncompressedStart(&header); chunk.Codec == format.Lz4 && levels != int64(len(page)) {
			if levels < 0 || levels > int64(min(header.CompressedPageSize, header.UncompressedPageSize)) {
				return nil, errParquetSizes
			}
			plain := make([]byte, int64(header.UncompressedPageSize)-levels)
			if !decodeOldLZ4(plain, page[levels:]) {
				return nil, errParquetSizes
			}
			values, err := parquet.Snappy.Encode(nil, plain)
			if err != nil {
				return nil, err
			}
			page = append(page[:levels], values...)
			header.CompressedPageSize = int32(len(page))
			header.CRC = 0
		}
		encoded, err := thrift.Marshal(new(thrift.CompactProtocol), &header)
		if err != nil {
			return nil, err
		}
		out = append(out, encoded...)
		out = append(out, page...)
	}
	return out, nil
}

// decodeOldLZ4 decompresses data into plain, and reports whether that filled it. Programs have written three formats
// under the codec's name: Hadoop's, a bare block, and an LZ4 frame.
func decodeOldLZ4(plain, data []byte) bool {
	if decodeHadoopLZ4(plain, data) {
		return true
	}
	if n, err := lz4.UncompressBlock(data, plain); err == nil && n == len(plain) {
		return true
	}
	_, err := io.ReadFull(lz4.NewReader(bytes.NewReader(data)), plain)
	return err == nil
}

// decodeHadoopLZ4 reads groups of blocks. A group begins with its size after decompression, and each block with its
// own size, both in 4 big-endian bytes.
func decodeHadoopLZ4(plain, data []byte) bool {
	for left := 0; len(data) >= 4; { // left is what the group still has
		size := int64(binary.BigEndian.Uint32(data))
		data = data[4:]
		switch {
		case left == 0 && size <= int64(len(plain)):
			left = int(size)
		case left > 0 && size <= int64(len(data)):
			n, err := lz4.UncompressBlock(data[:size], plain[:left])
			if err != nil {
				return false
			}
			plain = plain[n:]
			data = data[size:]
			left -= n
		default:
			return false
		}
	}
	return len(plain) == 0 && len(data) == 0
}
