package records_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

var idsKey = parking.IDsKey("app", "public.outbox")

// recordIDs records the ids of an outbox, and returns what is stored then.
func (s *scene) recordIDs(o *source.Outbox) missing.PublishedAs {
	s.t.Helper()
	s.must(s.tryRecordIDs(o))
	stored, err := s.StoredIDs(s.t.Context(), o)
	s.must(err)
	return stored
}

func (s *scene) tryRecordIDs(o *source.Outbox) error {
	ids, err := s.ReadIDs(s.t.Context())
	s.must(err)
	table, err := o.Fitting(s.t.Context(), s.sql)
	s.must(err)
	_, err = s.RecordIDs(s.t.Context(), s.sql, ids, o, table)
	return err
}

func TestIDsRecordWhichRowsMayHaveOtherMessages(t *testing.T) {
	s := newSceneWithTables(t, withSlot)
	testkit.Exec(t, s.url, "INSERT INTO outbox DEFAULT VALUES")
	first := s.recordIDs(s.outbox)
	if first.Table != "public.outbox" || first.Stream != "OUTBOX" || first.OtherIDs || !first.Moved.IsZero() {
		t.Errorf("the first record is %+v", first)
	}
	if again := s.recordIDs(s.outbox); again != first {
		t.Errorf("a restart has turned %+v into %+v", first, again)
	}
	s.outbox.StreamName = "OTHER"
	if moved := s.recordIDs(s.outbox); moved.Stream != "OTHER" || moved.Moved.IsZero() || moved.OtherIDs {
		t.Errorf("in another stream, the record is %+v", moved)
	}
	testkit.Exec(t, s.url, "ALTER TABLE outbox ALTER created_at TYPE timestamp")
	if redated := s.recordIDs(s.outbox); !redated.OtherIDs || redated.Redated.IsZero() {
		t.Errorf("after a change of created_at, the record is %+v", redated)
	}
}

func TestDamagedIDsStopOnlyTheirOutbox(t *testing.T) {
	s := newSceneWithTables(t, withSlot)
	s.put(idsKey, "garbage")
	if other := s.recordIDs(s.other); other.OtherIDs {
		t.Errorf("the damaged record counts as deleted: %+v", other)
	}
	err := s.tryRecordIDs(s.outbox)
	s.wantDamaged(err, idsKey)
	s.follow(err)
	if renewed := s.recordIDs(s.outbox); !renewed.OtherIDs || renewed.Moved.IsZero() {
		t.Errorf("a repair would expect the older rows under the present ids: %+v", renewed)
	}
}

func TestDamagedIDsOfAFormerTableStopOnlyANewOutbox(t *testing.T) {
	s := newSceneWithTables(t, withSlot)
	s.recordIDs(s.outbox)
	former := parking.IDsKey("app", "public.former")
	s.put(former, "garbage")
	s.recordIDs(s.outbox)
	err := s.tryRecordIDs(s.other)
	s.wantDamaged(err, former)
}

func TestAnIDRecordThatCannotBeWrittenDoesNotStopPublishing(t *testing.T) {
	s := newSceneWithTables(t, withSlot)
	ctx := t.Context()
	key := parking.IDsKey("app", "public.outbox")
	none, err := s.ReadIDs(ctx)
	s.must(err)
	table, err := s.outbox.Fitting(ctx, s.sql)
	s.must(err)
	wantRecord := func(when string, table *outboxsql.Table, want string) {
		t.Helper()
		if _, err := s.RecordIDs(ctx, s.sql, none, s.outbox, table); err != nil || s.stored(key) != want {
			t.Errorf("%s: the record is %s (%v), want %s", when, s.stored(key), err, want)
		}
	}
	limitValues := func(bytes int32) {
		bucket, err := s.conn.JetStream().Stream(ctx, publish.ParkedStream)
		s.must(err)
		config := bucket.CachedInfo().Config
		config.MaxMsgSize = bytes
		_, err = s.conn.JetStream().UpdateStream(ctx, config)
		s.must(err)
	}

	wantRecord("the table does not fit", nil, "absent")
	limitValues(10)
	wantRecord("the bucket refuses the record", table, "absent")
	limitValues(-1)
	const ofAnotherInstance = `{"table":"public.outbox"}`
	s.put(key, ofAnotherInstance)
	wantRecord("another instance has written first", table, ofAnotherInstance)

	testkit.Exec(t, s.url, "ALTER TABLE outbox RENAME TO away")
	if got, err := s.CurrentIDs(ctx, s.sql, s.outbox); got.Table != "public.outbox" || err != nil {
		t.Errorf("without the table, the record is %+v (%v)", got, err)
	}
}
