package pipeline

import (
	"context"
	"math"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// ReadTables reads the OIDs and columns of the outboxes, and decides whether this session reads the features' publication: only if the slot
// has reached an LSN at which that existed. It is called before Run. It also sets s.slot: the publications and the LSN with which
// replication starts.
func (s *Session) ReadTables(ctx context.Context, sql *pgx.Conn) (err error) {
	if s.receiver.namedAt, err = outboxsql.InsertLSN(ctx, sql); err != nil {
		return err
	}
	if s.receiver.oids, err = s.source().TableOIDs(ctx, sql, s.o.Catalog.Dropped()); err != nil {
		return err
	}
	if s.receiver.columns, err = s.source().FittingColumnsOf(ctx, sql, s.source().Outboxes); err != nil {
		return err
	}
	b := s.Resources
	s.slot = b.Source.Slot

	planned := s.o.Tables.ledger(math.MaxUint64)
	s.slot.Changes = planned.Publication
	s.slot.From = planned.Since
	if s.o.Tables.Reading.Cached {
		s.receiver.attachChecks = make(chan attachCheck, 1)
	}
	if outboxsql.Major(sql) < 15 {
		s.receiver.parts = outboxParts{first: map[uint32]decoder.LSN{}, checks: make(chan partsCheck, 1)}
	}
	if s.o.Tables.Skip {
		s.slot.From = s.o.Tables.Reading.Began
	}

	s.withoutFeatures = b.Source.Slot.Features != "" && s.o.Created == nil && s.o.Found.Confirmed < s.o.FeaturesFrom
	if s.withoutFeatures {
		s.slot.Features = ""
		s.receiver.until = s.o.FeaturesFrom // later events need their previous places
		s.Log.Warn("looking up geometries until the slot has passed the creation of the features' publication", "publication", b.Source.Slot.Features, "lsn", s.o.FeaturesFrom.String())
	} else {
		s.receiver.featureTables = b.Source.FeatureTables
	}
	if s.slot.Features != "" || s.slot.Changes != "" {
		if s.receiver.published, err = b.Source.PublishedTables(ctx, sql, s.slot.Changes); err != nil {
			return err
		}
	}
	s.keepDeparted()
	return nil
}

// canReadFeatures reports whether a session that reads without the features' publication could read it now.
func (s *Session) canReadFeatures() bool {
	return s.withoutFeatures && s.replication.Progress().Confirmed >= s.o.FeaturesFrom
}
