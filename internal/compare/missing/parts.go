package missing

import "hash/maphash"

// partRecords is how many records are compared in memory at once. A larger bucket is split into parts, on disk.
const partRecords = 4096

// mostParts limits the open files. Parts grow beyond partRecords only above 16 million records, by one record in 4,096.
const mostParts = 64

// How many numbers a record of each spool has.
const (
	rowNumbers      = 12
	messageNumbers  = 6
	positionNumbers = 6
	missingNumbers  = 4
)

// part is one file of a spool.
type part struct {
	spool   *spool
	bucket  int
	numbers int
}

func (p part) read(each func(numbers []uint64, bytes []byte) error) error {
	return p.spool.read(p.bucket, p.numbers, each)
}

// partsFor returns into how many parts some records are split.
func partsFor(records int) int { return min(records/partRecords+1, mostParts) }

// split divides p into n parts. Records with the same hash stay together, and in order. The caller calls done unless there is an error.
func (p part) split(dir string, n int, hash func(numbers []uint64, bytes []byte) uint64) (parts []part, done func(), err error) {
	if n == 1 {
		return []part{p}, func() {}, nil
	}
	into, err := newSpool(dir, p.spool.seed, n)
	if err != nil {
		return nil, nil, err
	}
	err = p.read(func(numbers []uint64, bytes []byte) error {
		return into.addTo(int(hash(numbers, bytes)%uint64(n)), bytes, numbers...)
	})
	if err != nil {
		discard(into)
		return nil, nil, err
	}
	for i := range n {
		parts = append(parts, part{into, i, p.numbers})
	}
	return parts, func() { discard(into) }, nil
}

// partsOf returns in how many parts the rows and messages of a bucket are joined.
func (r *run) partsOf(bucket int) int {
	return partsFor(r.rows.records[bucket] + r.Memory.messages.records[bucket])
}

// eachPart loads the parts of a bucket, one after the other. It reports duplicates to twice.
func (r *run) eachPart(bucket int, twice func(side int, f Finding), each func(i int, b *joined) error) error {
	byID := func(_ []uint64, key []byte) uint64 { return maphash.String(r.rows.seed, undated(string(key))) }
	rows, closeRows, err := part{r.rows, bucket, rowNumbers}.split(r.Dir, r.partsOf(bucket), byID)
	if err != nil {
		return err
	}
	defer closeRows()
	messages, closeMessages, err := part{r.Memory.messages, bucket, messageNumbers}.split(r.Dir, len(rows), byID)
	if err != nil {
		return err
	}
	defer closeMessages()
	for i := range rows {
		b, err := r.load(rows[i], messages[i], twice)
		if err != nil {
			return err
		}
		if err := each(i, b); err != nil {
			return err
		}
	}
	return nil
}

// eachJoined calls each with every part of every bucket.
// Each call reads and joins the temporary files anew, so changes to a part are lost. Duplicates are not reported.
func (r *run) eachJoined(each func(*joined)) error {
	for bucket := range buckets {
		err := r.eachPart(bucket, func(int, Finding) {}, func(_ int, b *joined) error {
			each(b)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// eachPair calls each with every row and its key, in no particular order.
func (r *run) eachPair(each func(p *pair, key string)) error {
	return r.eachJoined(func(b *joined) {
		for i := range b.pairs {
			each(&b.pairs[i], b.keys[i])
		}
	})
}
