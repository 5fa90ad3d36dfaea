package source

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// configured returns the source of a configuration that lacks only the database.
func configured(t *testing.T, text string) *Source {
	t.Helper()
	cfg, _, err := config.Load(config.Options{Text: "postgres: {url: 'postgres://localhost/shop'}\n" + text, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

const oneOutbox = "streams: [{name: S, max_age: 1h}]\noutboxes: [{table: public.outbox}]\n"

func TestKeysDecideWhichRowsAreCompared(t *testing.T) {
	for _, c := range []struct {
		config         string
		kept, verified bool
	}{
		{oneOutbox, true, true},
		{oneOutbox + "slot: {verify_interval: 0}", true, false},
		{oneOutbox + "source: {kind: poll}", true, false},
		{oneOutbox + "source: {kind: poll}\npoll: {published: delete}", false, false},
		{"streams: [{name: S}]\noutboxes: [{table: public.outbox, rows: deleted}]", false, false},
	} {
		s := configured(t, c.config)
		if kept, verified := len(s.Kept()) == 1, s.VerifiesNewRows(); kept != c.kept || verified != c.verified {
			t.Errorf("%s\nrows are kept: %v, and verified: %v; want %v and %v", c.config, kept, verified, c.kept, c.verified)
		}
	}
}

func TestRetentionKeepDecidesWhichMessagesNeedNoRow(t *testing.T) {
	now := time.Now()
	for keep, want := range map[string]time.Time{
		"0":    {},
		"30h":  now.Add(missing.LookBack - 30*time.Hour),
		"500h": now.Add(missing.LookBack - 500*time.Hour),
	} {
		if got := configured(t, oneOutbox+"retention: {keep: "+keep+"}").DeletedBefore(now); !got.Equal(want) {
			t.Errorf("keep %s: rows are deleted before %v, want %v", keep, got, want)
		}
	}
}

func TestMaxRowLimitsWhatIsReadFromAnOutbox(t *testing.T) {
	if got := configured(t, oneOutbox+"publish: {max_row: 40MiB}").Outboxes[0].Spec().MaxRow; got != 40<<20 {
		t.Errorf("rows are read up to %d bytes, want 40 MiB", got)
	}
}

func TestReplicasReachTheStreamAndTheBuckets(t *testing.T) {
	s := configured(t, "streams: [{name: A, replicas: 3}, {name: B, replicas: 2}]\n"+
		"outboxes: [{table: public.a, stream: A, subject: a}, {table: public.b, stream: B, subject: b}]")
	got := []int{StreamConfig(s.Config.Streams[0], 0).Replicas, StreamConfig(s.Config.Streams[1], 0).Replicas, s.Replicas()}
	if want := []int{3, 2, 3}; !slices.Equal(got, want) {
		t.Errorf("the streams and the buckets get %v replicas, want %v", got, want)
	}
}

func TestBucketsMayGetAsManyReplicasAsAnyStream(t *testing.T) {
	const outboxes = "\noutboxes: [{table: public.a, stream: A, subject: a}, {table: public.b, stream: B, subject: b}]"
	for streams, want := range map[string]int{
		"{name: A}, {name: B}":                           0,
		"{name: A, replicas: 1}, {name: B}":              0,
		"{name: A, replicas: 5}, {name: B}":              5,
		"{name: A, replicas: 1}, {name: B, replicas: 1}": 1,
	} {
		if got := configured(t, "streams: ["+streams+"]"+outboxes).Replicas(); got != want {
			t.Errorf("%s: the buckets get %d replicas, want %d", streams, got, want)
		}
	}
}

// A feature that stays in its cell needs no message for its previous place.
func TestAMoveIsJudgedAtTheConfiguredResolution(t *testing.T) {
	from, to := &geometry.Feature{HasPoint: true, Lon: 10, Lat: 50}, &geometry.Feature{HasPoint: true, Lon: 10.0001, Lat: 50} // 7 m apart
	for resolution, want := range map[string]bool{"8": true, "15": false} {
		s := configured(t, "streams: [{name: S}]\n"+
			"outboxes: [{table: public.moves, kind: feature, feature: {table: public.plots}, h3_resolution: "+resolution+"}]")
		if same := s.Outboxes[0].SameCell(nil, from, to); same != want {
			t.Errorf("resolution %s: the cell is the same: %v, want %v", resolution, same, want)
		}
	}
}
