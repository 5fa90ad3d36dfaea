package streamcheck

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// End identifies the message, of any writer, with which a stream once ended.
type End struct {
	Seq uint64 `json:"seq"`
	// StoredAt tells the message from one that got the same sequence after the stream had lost its end.
	StoredAt time.Time `json:"stored_at"`
}

// Ends returns where each stream ended at a recent check, by stream name.
func (c *Checker) Ends() map[string]End {
	c.lock <- struct{}{}
	defer c.unlock()
	ends := make(map[string]End, len(c.verifiers))
	for _, v := range c.verifiers {
		state := v.State()
		ends[v.Stream().Name] = End{Seq: state.Last, StoredAt: state.LastAt}
	}
	return ends
}

// IsIn reports whether a stream still holds the message. If so, nothing was stored at a lower sequence since.
func (e End) IsIn(ctx context.Context, conn *publish.Conn, stream string) (bool, error) {
	m, err := conn.Message(ctx, stream, e.Seq)
	return m != nil && m.At.Equal(e.StoredAt), err
}
