package records_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestAComparisonSkipsOnlyRowsThatVerificationHasCovered(t *testing.T) {
	s := newScene(t, withSlot)
	cp := &publish.Checkpoint{AcceptedAt: hour(1)}
	cutAt := func(seq uint64) missing.Cut {
		return missing.Cut{Seq: seq, Column: "id", After: "7", Type: 20, XID: 100, At: hour(2)}
	}
	for name, c := range map[string]struct {
		edit func(*records.Verified)
		want missing.Cut
	}{
		"after a round":      {func(*records.Verified) {}, cutAt(10)},
		"between two passes": {func(v *records.Verified) { v.ReadFrom = 5 }, cutAt(5)},
		"in another stream":  {edit: func(v *records.Verified) { v.Scope.Stream = "OTHER" }},
		"before a restore":   {edit: func(v *records.Verified) { v.Scope.Accepted = 0 }},
		"by a partial index": {edit: func(v *records.Verified) { v.Scope.Where = "sent_at IS NULL" }},
		"with an obstacle":   {edit: func(v *records.Verified) { v.Obstacle = records.VerifyNulls }},
	} {
		v := records.Verified{
			Scope: records.VerifiedScope{Column: "id", Type: 20, Stream: "OUTBOX", Accepted: hour(1).UnixMicro()}, After: "7", ReadFrom: 20,
			Earlier: records.Cut{Seq: 10, XID: 100, At: hour(2)}, Last: records.Cut{Seq: 20, XID: 200, At: hour(3)},
		}
		c.edit(&v)
		s.must(s.ChangeVerified(t.Context(), "public.outbox", func(records.Verified) records.Verified { return v }))
		if side, err := s.TableAndStream(t.Context(), records.IDs{}, s.outbox, &publish.Stream{Name: "OUTBOX"}, cp); side.Cut != c.want || err != nil {
			t.Errorf("%s: the cut is %+v (%v), want %+v", name, side.Cut, err, c.want)
		}
	}
}

func TestEachOutboxIsComparedWithItsOwnStream(t *testing.T) {
	s := newScene(t, withSlot)
	_, err := s.conn.JetStream().CreateStream(t.Context(), jetstream.StreamConfig{Name: "OTHER", Subjects: []string{"other.>"}})
	s.must(err)
	cp := &publish.Checkpoint{AcceptedAt: hour(1), ForeignUpTo: map[string]uint64{"OUTBOX": 3, "OTHER": 5}}
	sides, err := s.TablesAndStreams(t.Context(), []*source.Outbox{s.outbox, s.other}, cp, []string{"OUTBOX"}, func(_ *source.Outbox, err error) error { return err })
	s.must(err)

	var got []string
	for _, side := range sides {
		got = append(got, fmt.Sprint(side.Stream.Name, " ", side.Absent, side.ForeignUpTo, side.Accepted.Hour()))
	}
	if want := []string{"OUTBOX true 3 1", "OTHER false 5 1"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAnEntryStandsOnlyForItsOwnRow(t *testing.T) {
	s := newScene(t, withSlot)
	states := map[string]parking.State{"1@10": parking.Parked, "1@20": parking.Discarded, "2": parking.Waiting}
	for key, state := range states {
		row := parking.Row{Source: "app", Table: "public.outbox", Key: key, Name: strings.ReplaceAll(key, "@", "_"), State: state}
		var m event.Message
		row.Fill(&m, func(key string) string { return "$KV." + publish.ParkedBucket + "." + key }, 1<<20)
		entry := &nats.Msg{Subject: m.Subject, Header: nats.Header{}, Data: m.Body}
		for _, h := range m.Headers {
			entry.Header.Set(h.Name, h.Value)
		}
		_, err := s.conn.JetStream().PublishMsg(t.Context(), entry)
		s.must(err)
	}

	isParked, err := s.ParkedRows(t.Context())
	s.must(err)
	isDiscarded, err := s.DiscardedRows(t.Context())
	s.must(err)
	for key, want := range map[string][2]bool{"1@10": {true, false}, "1@20": {true, true}, "1@30": {}, "2@10": {true, false}} {
		if got := [2]bool{isParked("public.outbox", key), isDiscarded("public.outbox", key)}; got != want {
			t.Errorf("row %s is in the bucket, and discarded: %v, want %v", key, got, want)
		}
		if isParked("public.other", key) {
			t.Errorf("row %s of another outbox counts as parked", key)
		}
	}
}
