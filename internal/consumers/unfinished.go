package consumers

import (
	"context"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Unfinished is the first event that a consumer has not finished.
type Unfinished struct {
	Event    string `json:"msg_id"`
	Subject  string `json:"subject"`
	Stream   string `json:"stream"`
	Sequence uint64 `json:"sequence"`
	// Estimate is set if the consumer may be at a later event.
	Estimate bool `json:"is_estimate,omitempty"`
	// Explain is the command that shows the event. It is "" unless the message is about a row of this source.
	Explain string `json:"explain,omitempty"`
}

// FirstUnfinished reads the event at c.OldestSequence. It returns nil without an error if that is 0, or if the message was removed since.
func (r *Reader) FirstUnfinished(ctx context.Context, conn *publish.Conn, c *Consumer) (first *Unfinished, err error) {
	if c.OldestSequence == 0 {
		return first, nil
	}
	m, err := conn.NextMessage(ctx, c.Stream, ">", c.OldestSequence-1)
	if m == nil || m.Seq != c.OldestSequence {
		return nil, err
	}
	var key string
	if m.Header.Get(event.HeaderMarker) == "" {
		key, _ = event.DecodeHeaderValue(m.Header.Get(event.HeaderAggregateID))
	}
	return &Unfinished{
		Event: m.MsgID(), Subject: m.Subject, Stream: c.Stream, Sequence: m.Seq,
		Estimate: c.OldestAtMost, Explain: r.ExplainCommand(m.MsgID(), key),
	}, nil
}

// ExplainCommand returns the command that shows a message's row, or "". A row of a published table needs its key.
func (r *Reader) ExplainCommand(msgID, key string) string {
	id, ok := event.ParseMsgID(msgID)
	if !ok || id.Source != r.Source.Config.Source.Name {
		return ""
	}
	for _, o := range r.Source.All() {
		if o.Table.Name != id.Table {
			continue
		}
		if o.Changes == nil {
			key = event.KeyID(id.Key)
		}
		if key != "" {
			return "tidegate explain " + shquote.Word(id.Table+":"+key)
		}
	}
	return ""
}
