package poller

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// A search that is too short misses messages of an interrupted batch, whose rows are then stored twice.
func TestALookUpWithoutRecordsCoversBatchesOfTheConfiguredSize(t *testing.T) {
	const end, size = 100_000, 7000
	cfg := &config.Config{Poll: config.Poll{Batch: size}}
	streams := &Streams{byName: map[string]*watchedStream{"S": {lacksRecord: true}}}
	r := &instance.Resources{Config: cfg}
	w := &sender{res: r, records: &batchRecords{res: r}, streams: streams}
	outbox := &source.Outbox{StreamName: "S", Table: config.Outbox{Table: "public.outbox"}.EventTable()}
	b := &batch{table: &table{Outbox: outbox}, read: map[int32]*unpublished{0: nil}}

	if from := w.unrecordedFrom(b, end); from != end-workers*size {
		t.Errorf("the search begins after %d, want %d", from, end-workers*size)
	}
}

// The batch may have continued in the recreated stream, so all of its messages must lie after the rewound sequence.
func TestAnAcceptedLossRewindsByBatchesOfTheConfiguredSize(t *testing.T) {
	t.Parallel()
	const size, before = 2, 5
	s := newStepped(t)
	src := s.resources(bySequence).Source
	src.Config.Poll.Batch = size
	for range before + 2*partitions*size {
		s.must(s.conn.NATS().Publish("outbox.order.a", nil))
	}
	_, err := s.conn.JetStream().Publish(t.Context(), "outbox.order.a", nil)
	s.must(err)
	key := batchKey(parking.PollKey("app", "public.outbox", 0), src.Outboxes[0])
	s.must(key.Change(t.Context(), slotlock.None, s.conn, func(batchRecord) batchRecord { return batchRecord{Stream: "OUTBOX", span: span{After: 1 << 20}} }))

	lost, err := FindLostRecords(t.Context(), src, s.conn)
	s.must(err)
	s.must(lost.Remove(t.Context(), s.conn))

	record, _, err := key.Read(t.Context(), s.conn)
	s.must(err)
	if record.After != before+1 {
		t.Errorf("the batch is searched after %d, want %d", record.After, before+1)
	}
}
