package oldrows

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"os"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
)

// digest stands for a key. With 128 bits, two keys never share one in practice.
type digest [16]byte

func compareDigests(a, b digest) int { return bytes.Compare(a[:], b[:]) }

const (
	// keysInMemory limits the digests in memory to 16 MiB. A source with fewer needs no temporary file.
	keysInMemory = 1 << 20
	// pageKeys is how many digests one read from a file returns.
	pageKeys = 128
)

// keySet holds the keys of rows, in bounded memory. All calls of add come before seal, and all calls of has after it.
type keySet struct {
	seeds [2]maphash.Seed
	// most is the capacity of newest.
	most   int
	newest []digest
	runs   []sortedRun
	page   []byte
	// err is the first error of has.
	err error
}

// sortedRun is a temporary file of sorted digests. It has no name, so it disappears with the process.
type sortedRun struct {
	file *os.File
	// firsts holds the first digest of each page.
	firsts []digest
}

// newKeySet returns a set that keeps at most so many digests in memory, which must be a multiple of pageKeys. The caller closes it.
func newKeySet(most int) *keySet {
	return &keySet{seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}, most: most, page: make([]byte, pageKeys*len(digest{}))}
}

func (s *keySet) digestOf(table, key string) (d digest) {
	for i, seed := range s.seeds {
		binary.BigEndian.PutUint64(d[8*i:], maphash.Comparable(seed, [2]string{table, key}))
	}
	return d
}

func (s *keySet) add(table, key string) error {
	if len(s.newest) == s.most {
		if err := s.spill(); err != nil {
			return &missing.TempFileError{Err: err}
		}
	}
	s.newest = append(s.newest, s.digestOf(table, key))
	return nil
}

// spill moves the digests from memory to a new run.
func (s *keySet) spill() error {
	file, err := os.CreateTemp("", "tidegate-slot-")
	if err != nil {
		return err
	}
	s.seal()
	run := sortedRun{file: file}
	err = os.Remove(file.Name())
	for page := range slices.Chunk(s.newest, pageKeys) {
		run.firsts = append(run.firsts, page[0])
		if err == nil {
			err = binary.Write(file, binary.BigEndian, page)
		}
	}
	s.runs = append(s.runs, run)
	s.newest = s.newest[:0]
	return err
}

func (s *keySet) seal() { slices.SortFunc(s.newest, compareDigests) }

// has reports whether a key was added. If a file cannot be read, it sets s.err, and no result may be used.
func (s *keySet) has(table, key string) bool {
	d := s.digestOf(table, key)
	_, found := slices.BinarySearchFunc(s.newest, d, compareDigests)
	return found || slices.ContainsFunc(s.runs, func(run sortedRun) bool { return s.isIn(run, d) })
}

func (s *keySet) isIn(run sortedRun, d digest) bool {
	next, isFirst := slices.BinarySearchFunc(run.firsts, d, compareDigests)
	if isFirst || next == 0 {
		return isFirst
	}
	if _, err := run.file.ReadAt(s.page, int64(next-1)*int64(len(s.page))); err != nil && s.err == nil {
		s.err = fmt.Errorf("read a temporary file: %w", err)
	}
	for stored := range slices.Chunk(s.page, len(d)) {
		if digest(stored) == d {
			return true
		}
	}
	return false
}

func (s *keySet) close() {
	for _, run := range s.runs {
		_ = run.file.Close() // it was only read
	}
	s.newest, s.runs = nil, nil
}
