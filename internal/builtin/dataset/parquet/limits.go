package parquet

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
)

// A file declares its sizes, and the library allocates what is declared. These limits refuse a small file that would fill the memory
// before any of its values is read.
const (
	maxFooter = 64 << 20 // bytes
	maxRatio  = 256      // Cells, and decompressed bytes, for each byte of the file.
	anyRatio  = 16 << 20 // Up to this many cells or bytes are read from a file of any size.
)

// checkFooter checks the end of the file, which has the length of its directory.
func checkFooter(file io.ReaderAt, size int64) error {
	var end [8]byte
	if n, _ := file.ReadAt(end[:], max(0, size-8)); n < len(end) || string(end[4:]) != "PAR1" {
		return errors.New("is a Parquet file without its end: it is truncated, or still being written")
	}
	if n := int64(binary.LittleEndian.Uint32(end[:])); n > min(maxFooter, size) {
		return damaged(fmt.Sprintf("its directory has %d bytes, want at most %d", n, min(maxFooter, size)))
	}
	return nil
}

// checkSizes compares the number of cells, and the pages of the columns that are used, with the size of the file.
func checkSizes(f *parquet.File, file io.ReaderAt, columns int, used []int) error {
	limit := max(anyRatio, maxRatio*f.Size())
	tooLarge := fmt.Errorf("expands to more than %d times its size: if that is right, write it as CSV", maxRatio)
	rows, bytes, buffer := limit/int64(max(1, columns)), limit, bufio.NewReaderSize(nil, 512)
	for _, group := range f.Metadata().RowGroups {
		if group.NumRows < 0 {
			return damaged("a negative number of rows")
		}
		if rows -= group.NumRows; rows < 0 {
			return tooLarge
		}
		for _, i := range used {
			n, err := pageBytes(file, f.Size(), &group.Columns[i].MetaData, group.NumRows, buffer)
			if err != nil {
				return damaged(err)
			}
			if bytes -= n; bytes < 0 {
				return tooLarge
			}
		}
	}
	return nil
}

// pageBytes reads the headers of the pages of one column in one row group, and returns the size of the pages after decompression.
func pageBytes(file io.ReaderAt, size int64, chunk *format.ColumnMetaData, rows int64, buffer *bufio.Reader) (total int64, err error) {
	at := chunk.DataPageOffset
	if chunk.DictionaryPageOffset != 0 {
		at = chunk.DictionaryPageOffset
	}
	if at < 0 || chunk.TotalCompressedSize < 0 || chunk.TotalCompressedSize > size-at {
		return 0, errors.New("a column lies outside the file")
	}
	for end := at + chunk.TotalCompressedSize; at < end; {
		section := io.NewSectionReader(file, at, end-at)
		buffer.Reset(section)
		var h format.PageHeader
		if err := thrift.NewDecoder(new(thrift.CompactProtocol).NewReader(buffer)).Decode(&h); err != nil {
			return 0, err
		}
		read, _ := section.Seek(0, io.SeekCurrent) // This does not move, so it cannot fail.
		at += read - int64(buffer.Buffered()) + int64(h.CompressedPageSize)
		values, entries := max(h.DataPageHeader.V.NumValues, h.DataPageHeaderV2.V.NumValues), int64(h.DictionaryPageHeader.V.NumValues)
		if h.CompressedPageSize < 0 || h.UncompressedPageSize < 0 || at > end || int64(values) > rows || entries > 8*int64(h.UncompressedPageSize) {
			return 0, errors.New("a page is larger than its column")
		}
		total += int64(h.UncompressedPageSize)
	}
	return total, nil
}
