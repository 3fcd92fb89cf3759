package parquet

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/pierrec/lz4/v4"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// The Parquet library allocates as much as the footer and the page headers say. This file checks them first, so that a
// damaged byte doesn't take gigabytes.

const (
	// maxFooter and maxPageHeader are in bytes. A page header may have the page's smallest and largest value.
	maxFooter     = 64 << 20
	maxPageHeader = 16 << 20
)

var errParquetSizes = errors.New("it is damaged or incomplete")

// checkFooter checks that the footer, and each list in it, is as long as it claims.
func checkFooter(file *io.SectionReader) error {
	var tail [4 + len(parquetMagic)]byte // the footer's length, and the magic bytes
	end := file.Size() - int64(len(tail))
	if _, err := file.ReadAt(tail[:], max(end, 0)); err != nil || string(tail[4:]) != parquetMagic {
		return fmt.Errorf("%w, or encrypted", errParquetSizes)
	}
	size := int64(binary.LittleEndian.Uint32(tail[:]))
	if size > min(end, maxFooter) {
		return errParquetSizes
	}
	if _, err := decodeThrift(file, end-size, size, &struct{}{}); err != nil { // skips all fields
		return errParquetSizes
	}
	return nil
}

// decodeThrift decodes a value from at most size bytes at an offset, and returns its length.
func decodeThrift(file *io.SectionReader, offset, size int64, into any) (int64, error) {
	data := make([]byte, size)
	if _, err := file.ReadAt(data, offset); err != nil {
		return 0, err
	}
	r := new(thrift.CompactProtocol).NewReaderFromBytes(data)
	err := thrift.NewDecoder(r).Decode(into)
	return int64(r.BytesRead()), err
}

// checkParquet refuses a file whose footer shows that it is beyond the limits.
func checkParquet(file *io.SectionReader, meta *format.FileMetaData, budget *limit.Budget) error {
	if len(meta.Schema) > limit.MaxTableColumns {
		return fmt.Errorf("it has more than %d columns", limit.MaxTableColumns)
	}
	left := budget.Left()
	for _, group := range meta.RowGroups {
		// A row is read at once, and may have all values of its group's lists. Run-length encoding lets a few bytes
		// stand for any number of values, so allow MaxObjects of them, plus one for each bit that is really stored.
		allowance := int64(limit.MaxObjects)
		for _, column := range group.Columns {
			size := column.MetaData.TotalUncompressedSize
			values := column.MetaData.NumValues
			if min(size, values) < 0 || max(size, values) > left {
				return limit.ErrUnpacked
			}
			if err := checkPages(file, &column.MetaData); err != nil {
				return err
			}
			left -= max(size, values)
			storedBits := 8 * min(column.MetaData.TotalCompressedSize, size)
			inLists := max(values-group.NumRows, 0) // beyond the one value that each row has
			allowance += storedBits - inLists
		}
		if allowance < 0 {
			return fmt.Errorf("it has lists of more than %d repeated values", limit.MaxObjects)
		}
	}
	return nil
}

// checkPages checks that the pages of a column chunk have no more bytes and values than the footer says.
func checkPages(file *io.SectionReader, chunk *format.ColumnMetaData) error {
	at := firstPage(chunk)
	beginsInFile := at >= 0 && at <= file.Size()
	endsInFile := chunk.TotalCompressedSize >= 0 && chunk.TotalCompressedSize <= file.Size()-at
	if !beginsInFile || !endsInFile {
		return errParquetSizes
	}
	bytesLeft := chunk.TotalUncompressedSize
	valuesLeft := chunk.NumValues
	for end := at + chunk.TotalCompressedSize; at < end; {
		header, n, err := pageHeader(file, at, end)
		if err != nil || header.CompressedPageSize < 0 || header.UncompressedPageSize < 0 {
			return errParquetSizes
		}
		size := int64(header.UncompressedPageSize)
		at += n + int64(header.CompressedPageSize)
		bytesLeft -= size
		valuesLeft -= int64(max(header.DataPageHeader.V.NumValues, header.DataPageHeaderV2.V.NumValues))
		exceedsChunk := at > end || bytesLeft < 0 || valuesLeft < 0
		// The footer doesn't count the values of a dictionary. Each of them takes at least a bit.
		exceedsPage := int64(header.DictionaryPageHeader.V.NumValues) > 8*size
		if exceedsChunk || exceedsPage {
			return errParquetSizes
		}
		if chunk.Codec == format.Lz4Raw && !isLZ4(file, at, &header) {
			return errParquetSizes
		}
	}
	return nil
}

func firstPage(chunk *format.ColumnMetaData) int64 {
	return cmp.Or(chunk.DictionaryPageOffset, chunk.DataPageOffset)
}

// pageHeader returns the header of the page at an offset, and its length. end is that of the column chunk.
func pageHeader(file *io.SectionReader, at, end int64) (header format.PageHeader, n int64, err error) {
	err = errParquetSizes
	// The length of a header isn't stored, so try larger and larger windows.
	for window := int64(256); err != nil && window <= maxPageHeader; window *= 16 {
		n, err = decodeThrift(file, at, min(window, end-at), &header)
	}
	return header, n, err
}

// uncompressedStart returns how many bytes at the start of a page aren't compressed: its levels, or all.
func uncompressedStart(header *format.PageHeader) int64 {
	v2 := &header.DataPageHeaderV2.V
	if v2.IsCompressed.Valid && !v2.IsCompressed.V {
		return int64(header.CompressedPageSize)
	}
	return int64(v2.RepetitionLevelsByteLength) + int64(v2.DefinitionLevelsByteLength)
}

// isLZ4 reports whether the page that ends at an offset can be decompressed. If it can't, the library doubles its
// buffer and tries again until the memory is used up.
func isLZ4(file *io.SectionReader, end int64, header *format.PageHeader) bool {
	size := int64(header.CompressedPageSize) - uncompressedStart(header)
	if size < 0 || size > int64(header.CompressedPageSize) {
		return false
	}
	data := make([]byte, size)
	_, err := file.ReadAt(data, end-size)
	if err == nil {
		_, err = lz4.UncompressBlock(data, make([]byte, header.UncompressedPageSize+1))
	}
	return err == nil
}
