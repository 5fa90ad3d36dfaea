package event_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestReusedIDWithAnotherTimeIsAnotherEvent(t *testing.T) {
	const first, second = "2026-11-30 22:53:39.123456+00", "2026-11-30 22:53:39.123457+00"
	tokyo := time.FixedZone("Asia/Tokyo", 9*3600)
	for _, tt := range []struct {
		why     string
		id      uint32 // type
		created uint32 // type
		zone    *time.Location
		at      any
		key     string
		instant string // of CreatedAt
	}{
		{"a reused number", bigint, timestamptz, nil, first, "7@1796079219123456", "2026-11-30T22:53:39.123456Z"},
		{"a microsecond later", bigint, timestamptz, nil, second, "7@1796079219123457", "2026-11-30T22:53:39.123457Z"},
		{"the same instant from a session in another zone", bigint, timestamptz, nil, "2026-12-01 07:53:39.123456+09", "7@1796079219123456", "2026-11-30T22:53:39.123456Z"},
		{"a time without zone is not converted", bigint, timestamp, tokyo, "2026-12-01 07:53:39.123456", "7@1796111619123456", "2026-11-30T22:53:39.123456Z"},
		{"the table's zone does not apply to a time with a zone", bigint, timestamptz, tokyo, first, "7@1796079219123456", "2026-11-30T22:53:39.123456Z"},
		{"a uuid is unique without a time", uuid, timestamptz, nil, first, "7", "2026-11-30T22:53:39.123456Z"},
		{"no time", bigint, timestamptz, nil, null, "7", "0001-01-01T00:00:00Z"},
		{"infinity is no time", bigint, timestamptz, nil, "infinity", "7", "0001-01-01T00:00:00Z"},
		{"-infinity is no time", text, timestamptz, nil, "-infinity", "7", "0001-01-01T00:00:00Z"},
	} {
		table := &event.Table{Name: "public.outbox", Kind: event.KindEvent, Zone: tt.zone}
		b, err := table.BindColumns([]event.Column{
			{Name: "id", TypeOID: tt.id},
			{Name: "aggregate_type", TypeOID: text},
			{Name: "aggregate_id", TypeOID: text},
			{Name: "event_type", TypeOID: text},
			{Name: "payload", TypeOID: jsonb},
			{Name: "created_at", TypeOID: tt.created},
		})
		if err != nil {
			t.Fatal(err)
		}
		var ev event.Event
		if err := b.Fill(&ev, row("7", "order", "o", "Placed", "{}", tt.at)); err != nil {
			t.Errorf("%s: %v", tt.why, err)
		}
		if at := ev.CreatedAt.UTC().Format(time.RFC3339Nano); string(ev.Key) != tt.key || at != tt.instant {
			t.Errorf("%s: key %s at %s, want %s at %s", tt.why, ev.Key, at, tt.key, tt.instant)
		}
	}
}

func TestAPositionThatRecursAfterARestoreIsAnotherChange(t *testing.T) {
	table := &event.Table{Kind: event.KindEvent, Changes: true, Columns: event.Columns{ID: "c", EventType: "c", AggregateID: "c", Payload: "c"}}
	b, err := table.BindColumns([]event.Column{{Name: "c", TypeOID: text}})
	if err != nil {
		t.Fatal(err)
	}
	ev := event.Event{Position: event.Position{Commit: 7}, CommittedAt: time.UnixMicro(5)}
	if err := b.Fill(&ev, row("7")); err != nil || string(ev.Key) != "7@5" {
		t.Errorf("key %s, %v", ev.Key, err)
	}
}

func TestAnUnfitTableGivesTheRightKeyOrNone(t *testing.T) {
	for column, want := range map[string]string{"created_at": "", "aggregate_id": "7@1000000"} {
		b, _ := (&event.Table{Kind: event.KindEvent}).BindColumns(columns(event.KindEvent, map[string]uint32{column: float8}))
		var ev event.Event
		b.Fill(&ev, row("7", "order", "o", "Placed", "{}", "1970-01-01 00:00:01+00"))
		if string(ev.Key) != want {
			t.Errorf("without %s, the key is %q", column, ev.Key)
		}
	}
}
