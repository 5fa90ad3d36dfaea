package records_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

var (
	boundaryKey = parking.BoundaryKey("app", "public.outbox")
	verifiedKey = parking.VerifiedKey("app", "public.outbox")
)

const someBoundary = `{"of":{"database":1,"table":2,"id":"id"},"selection":{}}`

func (s *scene) boundary() outboxsql.Boundary {
	s.t.Helper()
	b, err := s.ReadBoundary(s.t.Context(), s.outbox)
	s.must(err)
	return b
}

func TestBoundaryHasTheRowsThatVerificationHasFoundMissing(t *testing.T) {
	s := newScene(t, withSlot)
	s.put(boundaryKey, someBoundary)
	s.put(verifiedKey, `{"missing":{"ids":["1","2"]}}`)
	if b := s.boundary(); b.Of.Table != 2 || !slices.Equal(b.Missing.IDs, []string{"1", "2"}) {
		t.Errorf("the boundary is %+v", b)
	}
	s.must(s.DropMissing(t.Context(), s.outbox, outboxsql.MissingRows{IDs: []string{"1"}}))
	if b := s.boundary(); !slices.Equal(b.Missing.IDs, []string{"2"}) {
		t.Errorf("after one row was found, these are missing: %v", b.Missing.IDs)
	}
}

// Unproven.All is not stored, so such a boundary would vouch for every row when it is read again.
func TestBoundaryThatKnowsNoRowIsNotStored(t *testing.T) {
	s := newScene(t, withSlot)
	s.must(s.ChangeBoundary(t.Context(), s.outbox, func(b outboxsql.Boundary) outboxsql.Boundary {
		b.Of.Table, b.Unproven.All = 2, true
		return b
	}))
	if s.stored(boundaryKey) != "absent" {
		t.Errorf("stored %s", s.stored(boundaryKey))
	}
}

func TestLeavingIsRecordedOnlyInABoundaryThatExists(t *testing.T) {
	s := newScene(t, withSlot)
	left := outboxsql.Moment{XID: 7, At: hour(1)}
	s.must(s.RecordLeft(t.Context(), "public.outbox", left))
	if s.stored(boundaryKey) != "absent" {
		t.Errorf("stored %s", s.stored(boundaryKey))
	}
	s.put(boundaryKey, someBoundary)
	s.must(s.RecordLeft(t.Context(), "public.outbox", left))
	if got := s.boundary().Left; got != left {
		t.Errorf("the outbox has left at %+v, want %+v", got, left)
	}
}

func TestStepForADamagedBoundaryProvesNoRow(t *testing.T) {
	s := newSceneWithTables(t, withSlot)
	s.put(boundaryKey, "garbage")
	_, err := s.ReadBoundary(t.Context(), s.other)
	s.must(err)
	err = s.ChangeBoundary(t.Context(), s.outbox, func(outboxsql.Boundary) outboxsql.Boundary {
		return outboxsql.Boundary{Of: outboxsql.Identity{Table: 2}}
	})
	s.wantDamaged(err, boundaryKey)
	s.follow(err)
	table, err := s.outbox.Fitting(t.Context(), s.sql)
	s.must(err)
	stored := s.boundary()
	if stored.Of == (outboxsql.Identity{}) {
		t.Error("the boundary counts as absent, so it would be derived as after an upgrade")
	}
	if b, err := stored.Applicable(t.Context(), s.sql, table); !b.Unproven.All || err != nil {
		t.Errorf("the boundary applies as %+v: %v", b, err)
	}
}

func TestDamagedVerificationIsBegunAnewOnlyAfterItsRowsAreDoubted(t *testing.T) {
	s := newScene(t, withSlot)
	failed := errors.New("the table cannot be read")
	for _, c := range []struct {
		name, boundary, verified string
		doubt                    error
		doubts, restarts         bool
	}{
		{"without a boundary", "", "garbage", nil, false, false},
		{"with a damaged boundary", "garbage", "garbage", nil, false, false},
		{"the doubt fails", someBoundary, "garbage", failed, true, false},
		{"intact", someBoundary, `{"missing":{"ids":["1"]}}`, nil, false, false},
		{"damaged", someBoundary, "garbage", nil, true, true},
	} {
		if c.boundary != "" {
			s.put(boundaryKey, c.boundary)
		}
		s.put(verifiedKey, c.verified)
		doubts := false
		err := s.RestartVerified(t.Context(), s.outbox, func() error {
			doubts = s.stored(verifiedKey) == c.verified
			return c.doubt
		})
		_, unread := s.ReadVerified(t.Context(), "public.outbox")
		if restarts := s.stored(verifiedKey) != c.verified; doubts != c.doubts || restarts != c.restarts || (err == nil) != (unread == nil) {
			t.Errorf("%s: doubts first: %t, restarts: %t, error: %v; then a read fails with %v", c.name, doubts, restarts, err, unread)
		}
	}
}

func TestDamagedVerificationStopsNoReplayAndNoRequest(t *testing.T) {
	s := newScene(t, withSlot)
	s.put(boundaryKey, someBoundary)
	s.put(verifiedKey, "garbage")
	if side, err := s.TableAndStream(t.Context(), records.IDs{}, s.outbox, nil, nil); err != nil || side.Boundary.Of.Table != 2 {
		t.Errorf("the comparison has the boundary %+v: %v", side.Boundary, err)
	}
	s.must(s.RecordForgotten(t.Context(), "public.outbox", hour(1)))
	s.must(s.DropMissing(t.Context(), s.outbox, outboxsql.MissingRows{IDs: []string{"1"}}))
	if s.stored(verifiedKey) != "garbage" {
		t.Errorf("the record was replaced by %s, and no row was doubted", s.stored(verifiedKey))
	}
	s.put(boundaryKey, "garbage")
	_, err := s.TableAndStream(t.Context(), records.IDs{}, s.outbox, nil, nil)
	s.wantDamaged(err, boundaryKey)
}

func TestOnlyForgottenRowsThatMayStillBeComparedAreExcused(t *testing.T) {
	s := newScene(t, withSlot)
	s.must(s.RecordForgotten(t.Context(), "public.outbox", hour(9))) // verification has not begun
	s.must(s.ChangeVerified(t.Context(), "public.outbox", func(v records.Verified) records.Verified {
		v.Earlier.At = hour(2)
		return v
	}))
	for _, c := range []struct{ committed, want time.Time }{{hour(1), time.Time{}}, {hour(4), hour(4)}, {hour(3), hour(4)}} {
		s.must(s.RecordForgotten(t.Context(), "public.outbox", c.committed))
		if v, err := s.ReadVerified(t.Context(), "public.outbox"); !v.Forgotten.Equal(c.want) {
			t.Errorf("after a row of %v, rows are excused up to %v (%v), want %v", c.committed, v.Forgotten, err, c.want)
		}
	}
}
