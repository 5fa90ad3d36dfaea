package parking

import (
	"context"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

// reusedKey returns the key that exists if the slot has sent a later row with the key of r. It is among the row's parts, so it is
// removed with them. It is no header of the row's entry, because a new entry would have to repeat the row's values.
func (r *Row) reusedKey() string { return partKey + r.Source + "." + r.Name + ".reused" }

// FillReused turns m into the message that records that a later row has the key of r. subject returns the subject of a key.
func (r *Row) FillReused(m *event.Message, subject func(key string) string) {
	m.Reset()
	m.Subject = subject(r.reusedKey())
	m.Headers = append(m.Headers, event.Header{Name: event.HeaderMsgID})
	m.SetID(r.writeID())
	m.Body = []byte("true")
}

// IsReused reports whether the bucket has the message of FillReused.
func (r *Row) IsReused(ctx context.Context, c *publish.Conn) (bool, error) {
	e, err := c.Get(ctx, r.reusedKey())
	return e != nil && len(e.Data) > 0, err
}
