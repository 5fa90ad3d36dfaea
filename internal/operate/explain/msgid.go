package explain

import (
	"context"
	"errors"
	"slices"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// parseMsgID parses a reference that is the Nats-Msg-Id of a configured source and table. Any other text may be a row's id.
func parseMsgID(src *source.Source, ref string) (id event.MsgID, ok bool) {
	id, ok = event.ParseMsgID(ref)
	ours := id.Source == src.Config.Source.Name && src.Outbox(id.Table) != nil
	return id, ok && ours && id.Key != ""
}

// isOtherRow reports whether a row has only reused the id of the row that a message id names.
func (e *explaining) isOtherRow(ctx context.Context, row outboxsql.Row) bool {
	var ev event.Event
	_ = row.Binding.Fill(&ev, row.Values) // a row that cannot be published has a key too
	if e.key == "" || e.key == string(ev.Key) {
		return false
	}
	as, _ := records.Of(e.Source, e.conn).CurrentIDs(ctx, e.sql, e.outbox) // findParked notes a bucket that cannot be read
	return !as.MayHaveHad(string(ev.Key), e.key)
}

// explainChange explains the key that a message of a published table is about. Only the message itself names that key.
// If the stream lacks the message, the state is StateNowhere. A marker has no key, and is only reported as published.
func (e *explaining) explainChange(ctx context.Context) error {
	err := e.search(ctx, ">")
	if _, lost := errors.AsType[*publish.LostError](err); err != nil && !lost {
		return errorpolicy.FromNATS(err)
	}
	if len(e.out.Copies) == 0 {
		e.out.State = StateNowhere
		e.out.Detail = "stream " + e.out.Stream + " has no message with this id, and only the message tells which key has changed"
		return nil
	}
	m := e.out.Copies[0]
	if m.Header.Get(event.HeaderMarker) != "" {
		e.out.concludeFromFinds()
		return nil
	}
	_, e.out.ID, _ = m.Aggregate()
	e.out.Copies = nil
	if err := e.explainKey(ctx); err != nil {
		return err
	}
	if !slices.ContainsFunc(e.out.Copies, func(c *publish.Message) bool { return c.Seq == m.Seq }) {
		e.out.Copies = slices.Insert(e.out.Copies, 0, m)
	}
	e.out.Notes = append(e.out.Notes, "the consumers are shown for the message "+m.MsgID())
	return nil
}
