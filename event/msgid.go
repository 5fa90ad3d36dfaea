package event

import (
	"math"
	"strconv"
	"strings"
)

// A message id is "<source>/<schema.table>/<key>", for example "app/public.outbox/42@1796079219123456". Any of the tags
// below may follow, in the order in which they are declared. If the row's id contains the separators '@' or ';', they
// are percent-encoded in the key.
const (
	// runTag precedes the name of a deliberate redelivery (tidegate replay --redeliver). The tag makes the message id
	// new, so that JetStream does not drop the message as a duplicate.
	runTag = ";replay="
	// atTag precedes the row's outbox position. It is added if a different event has used the same message id shortly
	// before, because JetStream would drop the row as a duplicate of that event.
	atTag = ";at="
	// LeftMark ends the id of a second message for the same row. If a feature moves to another place, that message
	// tells the subscribers of the former place that the feature has left.
	LeftMark = ";left"
)

// Undated is the creation time to pass to AppendKey for a row without one.
const Undated int64 = math.MinInt64

// AppendKey appends a key that distinguishes a row from all other rows that its table has ever had. The key is the
// row's id, then "@" and made, which is the row's created_at in microseconds since 1970: "42@1796079219123456". The
// time is needed because ids can be reused, for example after TRUNCATE … RESTART IDENTITY. If made is Undated, the key
// is the id alone. Callers pass Undated for a uuid, which is unique by itself.
func AppendKey(dst, id []byte, made int64) []byte {
	dst = appendEscaped(dst, id, '@', ';')
	if made == Undated {
		return dst
	}
	return strconv.AppendInt(append(dst, '@'), made, 10)
}

// KeyID returns the row's id from a key that AppendKey has written: "42" from "42@1796079219123456".
func KeyID(key string) string {
	id, _, _ := strings.Cut(key, "@")
	id, _ = DecodeHeaderValue(id)
	return id
}

// AppendMsgID appends the Nats-Msg-Id of the row with this key. The names of source and table are percent-encoded like
// header values, and the separators '/' and ';' in those names are encoded too. run is the name of a deliberate
// redelivery, and usually "".
func AppendMsgID(dst []byte, source, table string, key []byte, run string) []byte {
	dst = append(appendEscaped(dst, source, '/', ';'), '/')
	dst = append(appendEscaped(dst, table, '/', ';'), '/')
	dst = append(dst, key...)
	if run != "" {
		dst = append(append(dst, runTag...), run...)
	}
	return dst
}

// MsgIDAt appends a row's outbox position to its message id. A row is sent under this longer id if a different event
// has used the usual id shortly before, so that JetStream would drop the row as a duplicate.
func MsgIDAt(msgID string, p Position) string { return msgID + atTag + p.String() }

// MsgID is a parsed message id.
type MsgID struct {
	Source, Table string
	// Key is the row's key, as AppendKey writes it.
	Key string
	// Run is the name of a deliberate redelivery, and otherwise "".
	Run string
	// Reused is set if the id contains a position, because a different event had used the usual id: see MsgIDAt.
	Reused bool
	// Left is set if the id ends with LeftMark.
	Left bool
}

// ParseMsgID parses a message id. ok is false if it is not the id of a row's message.
func ParseMsgID(s string) (id MsgID, ok bool) {
	source, rest, ok1 := strings.Cut(s, "/")
	table, key, ok2 := strings.Cut(rest, "/")
	if !ok1 || !ok2 {
		return MsgID{}, false
	}
	id.Source, ok1 = DecodeHeaderValue(source)
	id.Table, ok2 = DecodeHeaderValue(table)
	key, id.Left = strings.CutSuffix(key, LeftMark)
	key, _, id.Reused = strings.Cut(key, atTag)
	id.Key, id.Run, _ = strings.Cut(key, runTag)
	if !ok1 || !ok2 {
		return MsgID{}, false
	}
	return id, true
}

// OwnMsgID returns a message id without the part that MsgIDAt adds.
func OwnMsgID(msgID string) string {
	before, rest, reused := strings.Cut(msgID, atTag)
	if !reused || len(rest) < PositionLen {
		return msgID
	}
	return before + rest[PositionLen:]
}
