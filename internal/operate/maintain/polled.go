package maintain

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// provePolled is prove for a polling source. A row's mark shows that it was published: see outboxsql.Table.Stays. But only NATS knows
// whether its message was lost since, so that the row is the only copy.
func (m *Maintainer) provePolled(ctx context.Context, tables []*outbox) (*proof, error) {
	conn, err := m.dialNATS(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	// A start and a recovery open their gap before they write the records that the first two checks read. So the gap is read last.
	name := m.Source.Config.Source.Name
	polled, err := conn.Keys(ctx, parking.MappingKeys(name))
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, errorpolicy.FromNATS(fmt.Errorf("list the polled outboxes: %w", err))
	}
	for _, t := range tables {
		t.reasons = rowstate.Of(t.sql, rowstate.Records{Parked: isParked(t.sql)})
		if !polled[parking.MappingKey(name, t.Table)] {
			m.giveUp(ctx, t, errNotPolled)
		}
	}
	if err := poller.CheckStreams(ctx, m.Source, conn); publish.IsLoss(err) {
		return nil, &exitcode.Error{Code: exitcode.Found, Err: err, Hint: incident.StreamLost.Advice()}
	} else if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if err := requireNoGap(ctx, records.Of(m.Source, conn)); err != nil {
		return nil, err
	}
	return &proof{published: "true", missing: "false"}, nil
}

// errNotPolled keeps the rows of an outbox that NATS does not know. It may have lost the messages of the marked rows too.
var errNotPolled = &exitcode.Error{
	Code: exitcode.Found, Err: errors.New("NATS has no record that it is polled"),
	Hint: "check that the bridge runs with this outbox, and that maintain has its configuration. If NATS has lost data, run " + incident.Command,
}
