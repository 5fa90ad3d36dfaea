package tablecopy

import (
	"context"
	"log/slog"
	"maps"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestAResumedCopySkipsOnlyItsOwnMessages(t *testing.T) {
	server := testkit.NATS(t)
	server.Stream(t, jetstream.StreamConfig{Name: "T", Subjects: []string{"t"}})
	js := server.JetStream(t)
	for _, id := range []string{"app/t/0", "app/t/1;replay=own", "app/t/2;replay=other", "app/t/3", "other/t/4;replay=own", "app/t/5;replay=own"} {
		if _, err := js.Publish(t.Context(), "t", nil, jetstream.WithMsgID(id)); err != nil {
			t.Fatal(err)
		}
	}

	cfg := &config.Config{}
	cfg.Source.Name, cfg.NATS.URL = "app", server.URL()
	src := &source.Source{Config: cfg, Log: slog.New(slog.DiscardHandler)}
	conn, err := src.DialNATS(t.Context(), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	stream, err := conn.OpenStream(t.Context(), "T", []string{"t"})
	if err != nil {
		t.Fatal(err)
	}

	copier := &Copier{session: &pipeline.Session{Resources: instance.NewResources(src)}}
	ended, end := context.WithCancel(t.Context())
	end()
	for _, phase := range []changes.Action{changes.SnapshotBegin, changes.Existing, changes.SnapshotEnd} {
		j := &job{Copier: copier, id: "own", outbox: &source.Outbox{Stream: stream}}
		run := &changes.Run{Sending: phase, From: 1}
		j.recall(ended, run) // a failed attempt must not count
		err := j.recall(t.Context(), run)
		if err != nil || !maps.Equal(j.stored, map[string]bool{"1": true, "5": true}) {
			t.Errorf("during %s: got %v, %v", phase, j.stored, err)
		}
	}
}
