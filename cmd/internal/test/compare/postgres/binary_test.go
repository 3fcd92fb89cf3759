package postgres

import (
	"encoding/binary"
	"encoding/json"
)

// This file has Postgres's binary formats, which spare the server the parsing of text. All numbers are big-endian.

const (
	textType     = 25 // its OID
	jsonbVersion = 1  // the byte in front of the JSON
)

func appendInt16(dst []byte, n int) []byte { return binary.BigEndian.AppendUint16(dst, uint16(n)) }
func appendInt32(dst []byte, n int) []byte { return binary.BigEndian.AppendUint32(dst, uint32(n)) }

// appendValues appends each value after its length, as in an array or a row.
func appendValues(dst []byte, values ...[]byte) []byte {
	for _, value := range values {
		dst = appendInt32(dst, len(value))
		dst = append(dst, value...)
	}
	return dst
}

func encodeVector(v vector) []byte {
	header := appendInt16(nil, len(v))
	header = appendInt16(header, 0) // unused
	encoded, _ := binary.Append(header, binary.BigEndian, []float32(v))
	return encoded
}

func encodeJSONB(m metadata) []byte {
	encoded, _ := json.Marshal(m)
	return append([]byte{jsonbVersion}, encoded...)
}

func encodeArray(elementType int, elements [][]byte) []byte {
	array := appendInt32(nil, 1)  // dimensions
	array = appendInt32(array, 0) // no nulls
	array = appendInt32(array, elementType)
	array = appendInt32(array, len(elements))
	array = appendInt32(array, 1) // the first index
	return appendValues(array, elements...)
}

// encodeCopy returns the input of copyRows.
func encodeCopy(docs []document) []byte {
	data := []byte("PGCOPY\n\xff\r\n\x00")
	data = appendInt32(data, 0) // flags
	data = appendInt32(data, 0) // the length of the header's extension
	for _, d := range docs {
		for i, text := range d.texts {
			row := [][]byte{
				[]byte(d.owner), []byte(d.id), appendInt32(nil, i),
				[]byte(text), encodeJSONB(d.metadata()), encodeVector(d.vectors[i]),
			}
			data = appendInt16(data, len(row))
			data = appendValues(data, row...)
		}
	}
	return appendInt16(data, -1) // the end
}

// decodeRows decodes the result of a search: owner, doc, n, content and metadata.
func decodeRows(rows [][][]byte) ([]hit, error) {
	hits := make([]hit, len(rows))
	for i, row := range rows {
		hits[i] = hit{
			owner: string(row[0]),
			id:    string(row[1]),
			index: int(binary.BigEndian.Uint32(row[2])),
			text:  string(row[3]),
		}
		afterVersion := row[4][1:]
		if err := json.Unmarshal(afterVersion, &hits[i].metadata); err != nil {
			return nil, err
		}
	}
	return hits, nil
}
