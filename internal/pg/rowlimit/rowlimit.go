// Package rowlimit keeps a result row that is too large out of the memory. pgx reads each message whole, so the row is rewritten
// below it, while its bytes arrive. The statement stays as it is, and other rows cost only a look at their length.
package rowlimit

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	// dataKey is the key of the *reader in the custom data of a connection.
	dataKey = "tidegate.rowlimit"
	// headerSize is the size of a message's type and length.
	headerSize = 5
	dataRow    = 'D'
	// null is the length of NULL.
	null = math.MaxUint32
)

var errMalformed = errors.New("read a large row: its values do not match its length")

// Filter returns what replaces a value of size bytes, or nil for NULL. It may read as much of the value as it needs. It is called for
// each value of a large row that is not NULL, in order, after the previous row was returned and before this one is.
type Filter func(column, size int, value io.Reader) []byte

// Prepare lets Set have an effect on the one connection that will be opened with config.
func Prepare(config *pgconn.Config) {
	var last *reader // hosts are tried in turn
	config.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		last = &reader{in: bufio.NewReaderSize(r, 32<<10)}
		return pgproto3.NewFrontend(last, w)
	}

	setUp := config.AfterConnect
	config.AfterConnect = func(ctx context.Context, pg *pgconn.PgConn) error {
		pg.CustomData()[dataKey] = last
		if setUp == nil {
			return nil
		}
		return setUp(ctx, pg)
	}
}

// Set passes the rows of more than limit bytes through a filter, until undo is called.
// It does nothing on a connection without Prepare. Calls do not nest: undo removes whichever filter is set.
func Set(pg *pgconn.PgConn, limit int, filter Filter) (undo func()) {
	r, ok := pg.CustomData()[dataKey].(*reader)
	if !ok {
		return func() {}
	}
	r.limit, r.filter = limit, filter
	return func() { r.filter = nil }
}

// reader yields the server's messages. One Read never spans two of them, so pgx cannot read ahead.
type reader struct {
	in     *bufio.Reader
	limit  int
	filter Filter
	// left is how many bytes of an unchanged message are still to be read.
	left int
	// rewritten is the rest of a row that was filtered.
	rewritten []byte
	// broken is the error that has interrupted the filtering of a row. Nothing can be read after it.
	broken error
}

func (r *reader) Read(into []byte) (int, error) {
	if r.left == 0 && r.rewritten == nil {
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	if r.rewritten == nil {
		n, err := r.in.Read(into[:min(len(into), r.left)])
		r.left -= n
		return n, err
	}
	n := copy(into, r.rewritten)
	r.rewritten = r.rewritten[n:]
	if len(r.rewritten) == 0 {
		r.rewritten = nil
	}
	return n, nil
}

// next begins a message.
// It sets either left or rewritten. An error before the header is complete consumes nothing, so the read can be repeated.
func (r *reader) next() error {
	if r.broken != nil {
		return r.broken
	}
	header, err := r.in.Peek(headerSize)
	if err != nil {
		return err
	}
	size := 1 + int(binary.BigEndian.Uint32(header[1:]))
	if r.filter == nil || header[0] != dataRow || size <= r.limit {
		r.left = size
		return nil
	}
	r.rewritten, r.broken = r.rewrite(&io.LimitedReader{R: r.in, N: int64(size)})
	return r.broken
}

// rewrite returns a DataRow message with the values that the filter makes.
func (r *reader) rewrite(message *io.LimitedReader) ([]byte, error) {
	row := make([]byte, headerSize+2)
	if _, err := io.ReadFull(message, row); err != nil {
		return nil, err
	}
	for column := range int(binary.BigEndian.Uint16(row[headerSize:])) {
		value, err := r.value(message, column)
		if err != nil {
			return nil, err
		}
		size := uint32(len(value))
		if value == nil {
			size = null
		}
		row = append(binary.BigEndian.AppendUint32(row, size), value...)
	}
	if message.N != 0 {
		return nil, errMalformed
	}
	binary.BigEndian.PutUint32(row[1:], uint32(len(row)-1))
	return row, nil
}

// value reads one value, and returns what replaces it.
func (r *reader) value(message *io.LimitedReader, column int) ([]byte, error) {
	var size uint32
	if err := binary.Read(message, binary.BigEndian, &size); err != nil || size == null {
		return nil, err
	}
	if int64(size) > message.N {
		return nil, errMalformed
	}
	value := &valueReader{r: message, left: int(size)}
	kept := r.filter(column, int(size), value)
	_, err := io.Copy(io.Discard, value)
	return kept, err
}

// valueReader reads one value. It repeats an error of the connection, so that a Filter cannot hide it.
type valueReader struct {
	r    io.Reader
	left int
	err  error
}

func (v *valueReader) Read(into []byte) (n int, err error) {
	if v.left == 0 {
		return 0, io.EOF
	}
	if v.err != nil {
		return 0, v.err
	}
	n, v.err = v.r.Read(into[:min(len(into), v.left)])
	v.left -= n
	if errors.Is(v.err, io.EOF) {
		v.err = io.ErrUnexpectedEOF
	}
	return n, nil
}
