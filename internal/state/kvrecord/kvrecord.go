// Package kvrecord reads and writes the JSON records in the bucket of parked rows. It applies two rules to all of them:
//
//   - A value that cannot be decoded is damaged. It is never taken for an absent one, and is replaced only on purpose.
//   - A write keeps the fields that this program does not know, so that a newer release can add some. Such a field must stay true
//     while an older program rewrites the others. Fields within arrays are not kept. Nor are those of the checkpoint, which package
//     publish writes: they would describe an older position.
package kvrecord

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"reflect"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Record describes a key whose value is a T.
type Record[T any] struct {
	Key string
	// Holds says what the record is for, as in "the boundary of outbox public.outbox".
	Holds string
	// Step tells an operator how to get rid of a damaged value, so that no row is deleted unsent or sent again.
	Step string
	// Table is set if polling of that outbox depends on the record, and polling of the others does not.
	Table string
	// ZeroIsEmpty is set if the zero value is stored as no bytes. Otherwise an empty value is damaged.
	// With it, a value that was emptied by hand cannot be told from the zero value.
	ZeroIsEmpty bool
	// MayBeBlank is set if a release may write an object without any field that this program knows.
	MayBeBlank bool
}

// Version is the entry that a write replaces. The zero value means that the key does not exist.
type Version struct {
	// Revision is that of the key, also of a deleted or damaged one.
	Revision uint64
	// stored is the value, if it may have unknown fields.
	stored string
}

// Get returns the entry of a key, or nil if the key or the bucket does not exist.
func Get(ctx context.Context, conn *publish.Conn, key string) (*publish.Message, error) {
	m, err := conn.Get(ctx, key)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	return m, err
}

// Exists reports whether an entry has a value, which may be empty. It needs only the headers. m may be nil.
func Exists(m *publish.Message) bool {
	return m != nil && m.Header.Get("KV-Operation") == "" && m.Header.Get(jetstream.MarkerReasonHeader) == ""
}

// Read is Decode for the present entry. Without the bucket, the record is absent.
func (r Record[T]) Read(ctx context.Context, conn *publish.Conn) (value T, v Version, err error) {
	m, err := Get(ctx, conn, r.Key)
	if err != nil {
		return value, v, err
	}
	return r.Decode(m)
}

// Decode returns the value of an entry. That is zero if m is nil, or the key was deleted. The only error is that of Damaged, and the Version
// then still allows a write.
func (r Record[T]) Decode(m *publish.Message) (none T, v Version, err error) {
	if m == nil {
		return none, v, nil
	}
	v.Revision = m.Seq
	if !Exists(m) || (len(m.Data) == 0 && r.ZeroIsEmpty) {
		return none, v, nil
	}
	value, err := r.decode(m.Data)
	if err != nil {
		return none, v, r.Damaged(m, err)
	}
	v.stored = string(m.Data)
	return value, v, nil
}

// decode returns an error for a damaged value. Data that decodes to the zero value is sound only if it has a field that the zero value is written
// with, if it is an object and MayBeBlank is set, or if the zero value is written as null. If the zero value is written without any field, it
// is sound if it has no foreign one.
func (r Record[T]) decode(data []byte) (value T, err error) {
	if len(data) == 0 {
		return value, errors.New("it is empty")
	}
	if err := exactjson.Unmarshal(data, &value); err != nil || !reflect.ValueOf(&value).Elem().IsZero() {
		return value, err
	}
	// encoding/json also decodes null, and any foreign object, to the zero value.
	zero, err := exactjson.Marshal(value)
	if err != nil || (bytes.Equal(data, zero) && string(zero) == "null") {
		return value, err
	}
	found := fieldsOf(data)
	if found == nil {
		return value, errors.New("it is null")
	}
	for name := range fieldsOf(zero) {
		if _, has := found.get(name); has {
			return value, nil
		}
	}
	if r.MayBeBlank || (string(zero) == "{}" && hasOnlyFieldsOf[T](data)) {
		return value, nil
	}
	return value, errors.New("it has none of the record's fields")
}

// hasOnlyFieldsOf reports whether T knows every field in data. A part of T that has become empty may be written as an empty object.
func hasOnlyFieldsOf[T any](data []byte) bool {
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields()
	return strict.Decode(new(T)) == nil
}

// Write stores a value, with the unknown fields of the entry that it replaces. The error is publish.ErrChanged if the key has another revision.
// written is the Version for the next write. A process that has lost the start lock writes nothing.
func (r Record[T]) Write(ctx context.Context, lock *slotlock.Lock, conn *publish.Conn, value T, over Version) (written Version, err error) {
	known, err := exactjson.Marshal(value)
	if err != nil {
		return written, err
	}
	data, err := r.withUnknown(known, over)
	switch {
	case err != nil:
		return written, err
	case !bytes.Equal(data, known):
		written.stored = string(data)
	case r.ZeroIsEmpty && reflect.ValueOf(&value).Elem().IsZero():
		data = nil
	}

	if err := lock.Check(ctx); err != nil {
		return Version{}, err
	}
	if written.Revision, err = conn.Put(ctx, r.Key, data, over.Revision); err != nil {
		return Version{}, err
	}
	return written, nil
}

// withUnknown adds to data the fields that are lost when an entry is decoded and encoded again.
func (r Record[T]) withUnknown(data []byte, over Version) ([]byte, error) {
	if over.stored == "" {
		return data, nil
	}
	var was T
	if err := exactjson.Unmarshal([]byte(over.stored), &was); err != nil {
		return nil, err
	}
	understood, err := exactjson.Marshal(was)
	if err != nil {
		return nil, err
	}
	return keepUnknown(json.RawMessage(over.stored), understood, data)
}

// Change stores what change makes of the value, unless that is the same. It begins again if another process has written the key. It leaves
// a damaged value as it is, and returns its error. change may be called several times. It gets the zero value if the key is absent.
func (r Record[T]) Change(ctx context.Context, lock *slotlock.Lock, conn *publish.Conn, change func(T) T) error {
	for {
		was, version, err := r.Read(ctx, conn)
		if err != nil {
			return err
		}
		before, err := exactjson.Marshal(was)
		if err != nil {
			return err
		}
		next := change(was)
		after, err := exactjson.Marshal(next)
		if err != nil || bytes.Equal(after, before) {
			return err
		}
		if _, err = r.Write(ctx, lock, conn, next, version); !errors.Is(err, publish.ErrChanged) {
			return err
		}
	}
}
