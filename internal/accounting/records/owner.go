package records

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
)

// FindRival checks whether a bridge is publishing this source from a PostgreSQL server other than here, such as the original of a
// copied database. It returns that rival, or nil if there is none. The check may have to wait for some seconds, and then logs that it
// does.
func (s Store) FindRival(ctx context.Context, g *owner.Guard, here *owner.Server) (*owner.RivalError, error) {
	rival, err := g.Check(ctx, s.conn, here, func(former *owner.Server) {
		s.source.Log.InfoContext(notice.Wait.Mark(ctx),
			"the source was last published from another or a restarted server; waiting a few seconds to see whether it still is", "server", former.String())
	})
	return rival, errorpolicy.FromNATS(err)
}

// CheckOwner is for commands that write. It returns an *exitcode.Error if the source is being published from another server.
func (s Store) CheckOwner(ctx context.Context, sql *pgx.Conn) error {
	here, err := s.source.ReadServer(ctx, sql)
	if err != nil {
		return err
	}
	rival, err := s.FindRival(ctx, s.source.NewGuard(), &here)
	if rival != nil {
		return rival.Exit()
	}
	return err
}

// PollerName is AsPoller without the tables.
func (s Store) PollerName(ctx context.Context) (*owner.Poller, error) {
	p := &owner.Poller{Source: s.sourceName()}
	record, err := s.readPolled(ctx)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if kvrecord.Exists(record) {
		p.Token = strconv.FormatInt(record.At.UnixMicro(), 36)
		p.Since = record.At
	}
	return p, nil
}

// AsPoller returns the name, tables and filters by which other sources that poll the same tables recognize this one. The text of Only is
// hashed into the key of an advisory lock, so all releases must format it alike.
func (s Store) AsPoller(ctx context.Context) (*owner.Poller, error) {
	p, err := s.PollerName(ctx)
	if err != nil {
		return nil, err
	}
	for _, o := range s.source.Outboxes {
		only := map[string][]string{}
		for column, values := range o.Table.Only {
			only[column] = slices.Sorted(slices.Values(values))
		}
		t := owner.Polled{Table: o.Table.Name, Only: fmt.Sprintf("%q", only)}
		if !o.Spec().Deletes {
			t.Mark = o.Spec().MarkColumn()
		}
		p.Tables = append(p.Tables, t)
	}
	return p, nil
}
