package poller

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// No command looks for the messages of another relay's rows, so a wrong takeover hides lost events.
func TestWhoseMarksAStartFinds(t *testing.T) {
	t.Parallel()
	s := newStepped(t)
	s.insert("a", 10)
	s.exec("UPDATE outbox SET published_at = now()")
	ctx := t.Context()
	r := s.resources(bySequence + ", published: {column: published_at}")
	outbox := r.Source.Outboxes[0]
	bucket, err := s.conn.JetStream().KeyValue(ctx, publish.ParkedBucket)
	s.must(err)

	want := func(name string, first *firstStart, ofAnotherRelay bool) {
		t.Helper()
		s.must(recordTakeover(ctx, r, slotlock.None, outbox, first, r.Earlier().Added(nil)))
		got, err := r.Records().Takeover(ctx, outbox)
		if err != nil || !got.Recorded || got.Rows != ofAnotherRelay {
			t.Errorf("%s: the record is %+v, %v", name, got, err)
		}
		stream, err := s.conn.JetStream().Stream(ctx, publish.ParkedStream)
		s.must(err)
		s.must(stream.Purge(ctx, jetstream.WithPurgeSubject(s.conn.PutSubject(parking.TakeoverKey("app", "public.outbox")))))
	}
	gap := func(why missing.Cause, whole bool) *records.OpenGap {
		return &records.OpenGap{Gap: missing.Gap{Why: why, Losses: map[string]missing.Loss{"OUTBOX": {Whole: whole}}}}
	}
	mayTakeOver := earlier.PolledUse{TakesOver: true}
	for name, c := range map[string]struct {
		use            earlier.PolledUse
		gap            *records.OpenGap
		ofAnotherRelay bool
	}{
		"the source is new":                         {mayTakeOver, nil, true},
		"NATS has lost all its messages":            {mayTakeOver, gap(missing.NATSLost, true), false},
		"NATS has lost messages of another stream":  {mayTakeOver, gap(missing.NATSLost, false), true},
		"only the marks suggest a loss":             {mayTakeOver, gap(missing.MarksWithoutMessages, true), true},
		"no other relay can have set them":          {earlier.PolledUse{}, gap(missing.MarksWithoutMessages, true), false},
		"it has published, and was the only one":    {earlier.PolledUse{PriorUse: earlier.Published}, nil, false},
		"it has published, after another relay did": {earlier.PolledUse{PriorUse: earlier.Published, TakesOver: true}, nil, true},
	} {
		want(name, &firstStart{uses: map[*source.Outbox]earlier.PolledUse{outbox: c.use}, gap: c.gap}, c.ofAnotherRelay)
	}

	s.open(bySequence)
	want("the default mark is now named", nil, false)

	// The outbox waits for the repair of the record, and the others start.
	_, err = bucket.Put(ctx, parking.MappingKey("app", "public.outbox"), []byte("{"))
	s.must(err)
	s.must(recordTakeover(ctx, r, slotlock.None, outbox, nil, r.Earlier().Added(nil)))
	if got, _ := r.Records().Takeover(ctx, outbox); got.Recorded {
		t.Errorf("with a damaged record of the mapping, %+v is recorded", got)
	}
}
