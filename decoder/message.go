// Package decoder decodes the messages of the pgoutput plug-in.
//
// Begin with [New] and [Decoder.Decode], which fills a [Message]. The package's Example decodes one transaction. To read the messages from
// a server, use [github.com/tidegate-cdc/tidegate/slot].
//
// Protocol: PostgreSQL documentation, "Logical Replication Message Formats", protocol version 1 without streaming, as
// used by PostgreSQL 13 to 19.
//
// No name of this package is promised to stay from one release to the next.
package decoder

import (
	"fmt"
	"slices"
	"time"
)

// Kind is the first byte of a pgoutput message.
type Kind byte

// The kinds of message in protocol version 1.
const (
	KindBegin    Kind = 'B'
	KindCommit   Kind = 'C'
	KindOrigin   Kind = 'O'
	KindRelation Kind = 'R'
	KindType     Kind = 'Y'
	KindInsert   Kind = 'I'
	KindUpdate   Kind = 'U'
	KindDelete   Kind = 'D'
	KindTruncate Kind = 'T'
	KindLogical  Kind = 'M'
)

// String returns the name that PostgreSQL's documentation uses, in lower case.
func (k Kind) String() string {
	switch k {
	case KindBegin:
		return "begin"
	case KindCommit:
		return "commit"
	case KindOrigin:
		return "origin"
	case KindRelation:
		return "relation"
	case KindType:
		return "type"
	case KindInsert:
		return "insert"
	case KindUpdate:
		return "update"
	case KindDelete:
		return "delete"
	case KindTruncate:
		return "truncate"
	case KindLogical:
		return "logical message"
	}
	return fmt.Sprintf("message of kind %q", byte(k))
}

// Message is a decoded message. Only the fields of its Kind are valid. It can be reused: its slices alias the bytes
// passed to Decode or memory of the Decoder, and are valid until the next Decode. Relations are an exception. They
// never change, and stay valid.
type Message struct {
	Kind Kind

	Begin   Begin
	Commit  Commit
	Origin  Origin
	Type    Type
	Logical Logical

	// Relation is the table of a Relation, Insert, Update or Delete.
	Relation *Relation
	// New is the new row of an Insert or Update, and nil for a Delete.
	New Tuple
	// OldKind is what Old contains for an Update or Delete: OldNone, OldKey or OldFull. For an Insert it is OldNone.
	OldKind OldKind
	Old     Tuple
	// Truncated lists the tables of a Truncate.
	Truncated       []*Relation
	TruncateCascade bool
	TruncateRestart bool
}

// Begin starts a transaction. FinalLSN is the LSN at which its commit record begins. It identifies the transaction from
// the start.
type Begin struct {
	FinalLSN   LSN
	CommitTime time.Time
	XID        uint32
}

// Commit ends a transaction. EndLSN is the LSN of the first byte after its commit record, which is the LSN to confirm.
type Commit struct {
	Flags      byte
	CommitLSN  LSN
	EndLSN     LSN
	CommitTime time.Time
}

// Origin names the node on which the transaction was originally committed.
type Origin struct {
	CommitLSN LSN
	Name      []byte
}

// Type describes a data type that is not built in. For a domain, Name is that of the underlying type. Namespace is
// empty for pg_catalog.
type Type struct {
	OID             uint32
	Namespace, Name []byte
}

// Logical is a message written by pg_logical_emit_message.
type Logical struct {
	Transactional bool
	LSN           LSN
	Prefix        []byte
	Content       []byte
}

// Relation describes a table as it was when the following rows were written. Namespace is empty for pg_catalog.
type Relation struct {
	OID             uint32
	Namespace, Name string
	ReplicaIdentity byte
	Columns         []Column
}

// Column is one published column of a Relation.
type Column struct {
	Name         string
	Key          bool
	TypeOID      uint32
	TypeModifier int32
	// BaseType is the name of the underlying type in pg_catalog if the column's type is a domain; otherwise it is empty.
	BaseType string
}

// OldKind is how much of a row before its change was sent.
type OldKind byte

// The values of OldKind.
const (
	OldNone OldKind = 0
	OldKey  OldKind = 'K'
	OldFull OldKind = 'O'
)

// Tuple is a row. It has one value for each column of its Relation, in the same order.
type Tuple []Value

// Clone copies the row, and all of its values into one allocation.
func (row Tuple) Clone() Tuple {
	size := 0
	for _, v := range row {
		size += len(v.Data)
	}
	row = slices.Clone(row)
	all := make([]byte, 0, size)
	for i, v := range row {
		if v.Data != nil {
			all = append(all, v.Data...)
			row[i].Data = slices.Clip(all[len(all)-len(v.Data):])
		}
	}
	return row
}

// ValueKind is how a column's value was sent.
type ValueKind byte

// The ways in which a value can be sent.
const (
	ValueNull      ValueKind = 'n'
	ValueUnchanged ValueKind = 'u' // an unchanged TOASTed value, which is not sent
	ValueText      ValueKind = 't'
	ValueBinary    ValueKind = 'b'
)

// Value is the value of one column. Data is never nil if Kind is ValueText or ValueBinary, and always nil otherwise.
type Value struct {
	Kind ValueKind
	Data []byte
}
