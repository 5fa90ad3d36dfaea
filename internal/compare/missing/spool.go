package missing

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"os"
)

// buckets is the number of files of a spool. Each is compared by itself.
const buckets = 64

// spool stores records on disk. Records with the same key are in one bucket, in the order in which they were added. The files
// have no name, so they disappear with the process, however it ends.
type spool struct {
	seed  maphash.Seed
	files []*os.File
	out   []*bufio.Writer
	// records counts the records of each bucket.
	records []int
	buf     []byte
}

const spoolBuffer = 16 << 10

// newSpool creates the files in dir; "" is the system's directory for temporary files. Spools with the same seed have a key in
// the same bucket.
func newSpool(dir string, seed maphash.Seed, files int) (*spool, error) {
	s := &spool{seed: seed, files: make([]*os.File, files), out: make([]*bufio.Writer, files), records: make([]int, files)}
	for i := range s.files {
		f, err := os.CreateTemp(dir, "tidegate-compare-")
		if err == nil {
			err = os.Remove(f.Name())
		}
		if err != nil {
			return nil, errors.Join(&TempFileError{Err: err}, s.close())
		}
		s.files[i], s.out[i] = f, bufio.NewWriterSize(f, spoolBuffer)
	}
	return s, nil
}

// add writes a record to the bucket of its key.
func (s *spool) add(key, bytes []byte, numbers ...uint64) error {
	return s.addTo(int(maphash.Bytes(s.seed, key)%uint64(len(s.files))), bytes, numbers...)
}

func (s *spool) addTo(bucket int, bytes []byte, numbers ...uint64) error {
	s.records[bucket]++
	s.buf = s.buf[:0]
	for _, n := range numbers {
		s.buf = binary.AppendUvarint(s.buf, n)
	}
	s.buf = binary.AppendUvarint(s.buf, uint64(len(bytes)))
	s.buf = append(s.buf, bytes...)
	if _, err := s.out[bucket].Write(s.buf); err != nil {
		return &TempFileError{Err: err}
	}
	return nil
}

// count returns the number of all records.
func (s *spool) count() (n int64) {
	for _, records := range s.records {
		n += int64(records)
	}
	return n
}

// read calls each with the records of a bucket. bytes is valid only during the call. A bucket may be read again.
func (s *spool) read(bucket, numbers int, each func(numbers []uint64, bytes []byte) error) error {
	r, err := s.reader(bucket, numbers)
	for err == nil {
		var ok bool
		if ok, err = r.next(); err != nil || !ok {
			return err
		}
		err = each(r.numbers, r.bytes)
	}
	return err
}

// reader returns a reader for one bucket, from its beginning.
func (s *spool) reader(bucket, numbers int) (*recordReader, error) {
	if err := s.out[bucket].Flush(); err != nil {
		return nil, &TempFileError{Err: err}
	}
	whole := io.NewSectionReader(s.files[bucket], 0, 1<<62)
	return &recordReader{in: bufio.NewReaderSize(whole, spoolBuffer), numbers: make([]uint64, numbers)}, nil
}

func (s *spool) close() error {
	var errs []error
	for _, f := range s.files {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// discard closes spools from which nothing is read any more. They may be nil.
func discard(spools ...*spool) {
	for _, s := range spools {
		if s != nil {
			_ = s.close()
		}
	}
}

// recordReader reads records one after another.
type recordReader struct {
	in      *bufio.Reader
	numbers []uint64
	bytes   []byte
}

// next reads a record. It returns false at the end.
func (r *recordReader) next() (ok bool, err error) {
	for i := range r.numbers {
		n, err := binary.ReadUvarint(r.in)
		if i == 0 && errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil {
			return false, fmt.Errorf("read a temporary file: %w", err)
		}
		r.numbers[i] = n
	}
	size, err := binary.ReadUvarint(r.in)
	if err == nil {
		if uint64(cap(r.bytes)) < size {
			r.bytes = make([]byte, size)
		}
		r.bytes = r.bytes[:size]
		_, err = io.ReadFull(r.in, r.bytes)
	}
	if err != nil {
		return false, fmt.Errorf("read a temporary file: %w", err)
	}
	return true, nil
}
