package source

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
)

// NewGuard returns a guard that has seen no server yet.
func (s *Source) NewGuard() *owner.Guard {
	return &owner.Guard{Source: s.Config.Source.Name, Polls: s.Polls()}
}

// ReadServer returns the running server of a connection.
func (s *Source) ReadServer(ctx context.Context, sql *pgx.Conn) (owner.Server, error) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	return owner.Read(ctx, sql, !s.Polls())
}

// FindRival is Guard.Check, with a line in the log if it has to wait.
func (s *Source) FindRival(ctx context.Context, g *owner.Guard, conn *publish.Conn, here *owner.Server) (*owner.RivalError, error) {
	rival, err := g.Check(ctx, conn, here, func(former *owner.Server) {
		s.Log.Info("the source was last published from another or a restarted server; waiting a few seconds to see whether it still is", "server", former.String())
	})
	return rival, errorpolicy.FromNATS(err)
}

// CheckOwner is for commands that write. It returns an *exitcode.Error if the source is being published from another server.
func (s *Source) CheckOwner(ctx context.Context, sql *pgx.Conn, conn *publish.Conn) error {
	here, err := s.ReadServer(ctx, sql)
	if err != nil {
		return err
	}
	rival, err := s.FindRival(ctx, s.NewGuard(), conn, &here)
	if rival != nil {
		return rival.Exit()
	}
	return err
}

// AsPoller describes a polling source to others that poll its tables.
func (s *Source) AsPoller(ctx context.Context, conn *publish.Conn) (*owner.Poller, error) {
	p := &owner.Poller{Source: s.Config.Source.Name}
	mark, err := polledMark(ctx, conn, p.Source)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if isPolled(mark) {
		p.Token, p.Since = strconv.FormatInt(mark.At.UnixMicro(), 36), mark.At
	}
	for _, o := range s.Outboxes {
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
