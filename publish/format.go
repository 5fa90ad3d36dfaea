package publish

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

var errNewer = errors.New("a newer tidegate has written it")

// checkVersion returns an error unless this program reads the version of a checkpoint. It reads nothing else, because a newer
// version may give the other fields another type.
func checkVersion(data []byte) error {
	var e struct{ Version int }
	switch err := json.Unmarshal(data, &e); {
	case err != nil:
		return fmt.Errorf("decode checkpoint: %w", err)
	case e.Version > tablesVersion:
		return fmt.Errorf("%w: its version is %d, and this program reads up to %d", errNewer, e.Version, tablesVersion)
	case e.Version < 1:
		return fmt.Errorf("decode checkpoint: version is %d, want 1 to %d", e.Version, tablesVersion)
	}
	return nil
}

// format1 holds what only an entry of version 1 has.
type format1 struct{ parkedUpTo event.Position }

// Format1 reports whether the checkpoint was read from an entry of version 1, whose parked rows are in PostgreSQL. parkedUpTo is
// the end of the WAL when they last changed, zero if there never were any. Save always writes the current version. cp may be nil.
func (cp *Checkpoint) Format1() (parkedUpTo event.Position, ok bool) {
	if cp == nil || cp.format1 == nil {
		return event.Position{}, false
	}
	return cp.format1.parkedUpTo, true
}

// decodeFormat1 reads the fields that only version 1 has.
func (cp *Checkpoint) decodeFormat1(data []byte) error {
	var e struct {
		Witnesses  map[string]Fingerprint `json:"witnesses"`
		ParkedUpTo string                 `json:"parked_upto"`
	}
	err := json.Unmarshal(data, &e)
	if err != nil {
		return err
	}
	cp.Fingerprints = e.Witnesses
	cp.format1 = &format1{}
	if e.ParkedUpTo != "" {
		cp.format1.parkedUpTo, err = event.ParsePosition(e.ParkedUpTo)
	}
	return err
}

// encodedID returns the Nats-Msg-Id with '@' and ';' in the row's id encoded. Format 1 left them as they are.
func (m *Message) encodedID() string {
	msgID, id := m.MsgID(), m.Header.Get(event.HeaderID)
	if !strings.ContainsAny(id, "@;") {
		return msgID
	}
	parts := strings.SplitN(msgID, "/", 3)
	suffix, plain := strings.CutPrefix(parts[len(parts)-1], id)
	raw, ok := event.DecodeHeaderValue(id)
	if len(parts) < 3 || !plain || !ok {
		return msgID
	}
	return parts[0] + "/" + parts[1] + "/" + string(event.AppendKey(nil, []byte(raw), event.Undated)) + suffix
}

// undatedID returns a message id without the time in its key, as format 1 wrote it. ok is false if it has no time.
func undatedID(msgID string) (id string, ok bool) {
	at := strings.LastIndexByte(msgID, '@')
	if at < 0 || strings.Count(msgID[:at], "/") < 2 {
		return "", false
	}
	return msgID[:at] + strings.TrimLeft(msgID[at+1:], "-0123456789"), true
}
