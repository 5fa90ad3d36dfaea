package source

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/slot"
)

// NewGuard returns a guard that has seen no server yet.
func (s *Source) NewGuard() *owner.Guard {
	return &owner.Guard{Source: s.Config.Source.Name, Polls: s.Polls()}
}

// ReadServer returns the running server of a connection.
func (s *Source) ReadServer(ctx context.Context, sql *pgx.Conn) (owner.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	here, err := owner.Read(ctx, sql)
	if err == nil && !s.Polls() {
		here.Timeline, err = s.readTimeline(ctx, sql)
		for _, o := range s.Outboxes {
			here.Mappings = strings.TrimSpace(here.Mappings + " " + o.Mapping)
		}
	}
	return here, err
}

// readTimeline returns the timeline of a primary, or 0. If the server refuses the function for that, as Aurora is reported to, it asks a
// replication connection, which takes one of the server's walsenders for a moment.
func (s *Source) readTimeline(ctx context.Context, sql *pgx.Conn) (timeline uint32, err error) {
	err = sql.QueryRow(ctx, "SELECT CASE WHEN pg_is_in_recovery() THEN 0 ELSE ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint END").Scan(&timeline)
	if !errors.As(err, new(*pgconn.PgError)) {
		return timeline, err
	}
	stream, err := slot.Connect(ctx, s.Slot)
	if err != nil {
		return 0, err
	}
	return stream.System().Timeline, stream.Close()
}

// FindRival is Guard.Check, with a line in the log if it has to wait.
func (r Records) FindRival(ctx context.Context, g *owner.Guard, here *owner.Server) (*owner.RivalError, error) {
	rival, err := g.Check(ctx, r.conn, here, func(former *owner.Server) {
		r.source.Log.Info("the source was last published from another or a restarted server; waiting a few seconds to see whether it still is", "server", former.String())
	})
	return rival, errorpolicy.FromNATS(err)
}

// CheckOwner is for commands that write. It returns an *exitcode.Error if the source is being published from another server.
func (r Records) CheckOwner(ctx context.Context, sql *pgx.Conn) error {
	here, err := r.source.ReadServer(ctx, sql)
	if err != nil {
		return err
	}
	rival, err := r.FindRival(ctx, r.source.NewGuard(), &here)
	if rival != nil {
		return rival.Exit()
	}
	return err
}

// AsPoller describes a polling source to others that poll its tables.
func (r Records) AsPoller(ctx context.Context) (*owner.Poller, error) {
	p := &owner.Poller{Source: r.sourceName()}
	record, err := readPolledRecord(ctx, r.conn, p.Source)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if isPolled(record) {
		p.Token = strconv.FormatInt(record.At.UnixMicro(), 36)
		p.Since = record.At
	}
	for _, o := range r.source.Outboxes {
		only := map[string][]string{}
		for column, values := range o.Table.Only {
			only[column] = slices.Sorted(slices.Values(values))
		}
		t := owner.Polled{Table: o.Table.Name, Only: fmt.Sprintf("%q", only)}
		if !o.spec.Deletes {
			t.Mark = o.spec.MarkColumn()
		}
		p.Tables = append(p.Tables, t)
	}
	return p, nil
}
