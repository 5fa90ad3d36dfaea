package poller

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWhichMessageComesFromARetryOfAParkedRow(t *testing.T) {
	parkedAt := time.Unix(100, 0)
	for name, c := range map[string]struct {
		idType uint32
		state  parking.State
		after  time.Duration
		suffix string
		want   bool
	}{
		"stored since the row was parked": {pgtype.UUIDOID, parking.Waiting, time.Second, "", true},
		"stored before":                   {pgtype.UUIDOID, parking.Waiting, -time.Second, "", false},
		"only the departure":              {pgtype.UUIDOID, parking.Waiting, time.Second, event.LeftMark, false},
		"the row was discarded":           {pgtype.UUIDOID, parking.Discarded, time.Second, "", false},
		"other rows may have its key":     {pgtype.Int8OID, parking.Waiting, time.Second, "", false},
	} {
		table := &event.Table{Name: "public.outbox", Kind: event.KindEvent}
		binding, _ := table.BindColumns([]event.Column{{Name: "id", TypeOID: c.idType}})
		m := &publish.Message{At: parkedAt.Add(c.after), Header: nats.Header{event.HeaderMsgID: {"app/public.outbox/1" + c.suffix}}}
		if got := earlierRetry(binding, &parking.Row{State: c.state, ParkedAt: parkedAt}, []*publish.Message{m}) != nil; got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
