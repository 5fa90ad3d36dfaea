package event

import (
	"math"
	"strconv"
	"strings"
)

// A message id is "<source>/<schema.table>/<key>", followed by those of the tags below that apply, in this order. The
// separators '@' and ';' are percent-encoded in the id that a key contains.
const (
	// runTag precedes the name of the run that deliberately redelivers the row.
	runTag = ";replay="
	// atTag precedes the position of a row whose id another event has used shortly before.
	atTag = ";at="
	// LeftMark ends the id of the message for subscribers of the place that a feature has left.
	LeftMark = ";left"
)

// Undated is the creation time to pass to AppendKey for a row without one.
const Undated int64 = math.MinInt64

// AppendKey appends a key that distinguishes a row from all others that its table has ever had: the outbox id and,
// unless made is Undated, "@" and created_at in microseconds since 1970. The time is needed because ids can be reused,
// for example after TRUNCATE … RESTART IDENTITY. Callers pass Undated for a uuid, which is unique by itself.
func AppendKey(dst, id []byte, made int64) []byte {
	dst = appendEscaped(dst, id, '@', ';')
	if made == Undated {
		return dst
	}
	return strconv.AppendInt(append(dst, '@'), made, 10)
}

// KeyID returns the outbox id in a key.
func KeyID(key string) string {
	id, _, _ := strings.Cut(key, "@")
	id, _ = DecodeHeaderValue(id)
	return id
}

// AppendMsgID appends the Nats-Msg-Id of the row with this key. Source and table are percent-encoded as in headers, and
// so are separators in them. run is the name of a deliberate redelivery, and usually "".
func AppendMsgID(dst []byte, source, table string, key []byte, run string) []byte {
	dst = append(appendEscaped(dst, source, '/', ';'), '/')
	dst = append(appendEscaped(dst, table, '/', ';'), '/')
	dst = append(dst, key...)
	if run != "" {
		dst = append(append(dst, runTag...), run...)
	}
	return dst
}

// MsgIDAt returns the id of a row's message if another event has used the row's own id shortly before.
func MsgIDAt(msgID string, p Position) string { return msgID + atTag + p.String() }

// MsgID is a parsed message id.
type MsgID struct {
	Source, Table string
	// Key is the row's key, as AppendKey writes it.
	Key string
	// Run is the name of a deliberate redelivery, and otherwise "".
	Run string
	// Reused is set if another event has used the id shortly before: see MsgIDAt.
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
