package inbox

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

// listedStream has consumers of any age, which a real server would have only after a wait.
type listedStream struct {
	jetstream.Stream
	consumers consumerList
	deleted   []string
}

func (s *listedStream) ListConsumers(context.Context) jetstream.ConsumerInfoLister {
	return s.consumers
}

func (s *listedStream) DeleteConsumer(_ context.Context, name string) error {
	s.deleted = append(s.deleted, name)
	return nil
}

type consumerList chan *jetstream.ConsumerInfo

func (l consumerList) Info() <-chan *jetstream.ConsumerInfo { return l }
func (l consumerList) Err() error                           { return nil }

// limitedJetStream creates a consumer only after one was deleted from the stream.
type limitedJetStream struct {
	jetstream.JetStream
	stream   *listedStream
	requests int
}

func (j *limitedJetStream) CreateConsumer(context.Context, string, jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	j.requests++
	if len(j.stream.deleted) == 0 {
		return nil, jetstream.ErrMaximumConsumersLimit
	}
	return shownReader{}, nil
}

func TestReadingResumesAtTheLimitOfConsumersOnlyWithRoom(t *testing.T) {
	for owner, wantRequests := range map[string]int{"billing": 2, "shipping": 1} {
		stream := &listedStream{Stream: emptyStream{}, consumers: make(consumerList, 1)}
		stream.consumers <- &jetstream.ConsumerInfo{Config: jetstream.ConsumerConfig{Description: pinned.InboxReader + owner}, TimeStamp: time.Now()}
		close(stream.consumers)
		js := &limitedJetStream{stream: stream}
		c := &Consumer{js: js, cfg: Config{Name: "billing"}}

		_, err := c.createConsumer(t.Context(), stream, jetstream.ConsumerConfig{})
		if js.requests != wantRequests || (err == nil) != (owner == "billing") {
			t.Errorf("beside an abandoned consumer of %s: %d requests, and the error %v", owner, js.requests, err)
		}
	}
}

func TestOnlyAnAbandonedConsumerOfTheInboxMakesRoom(t *testing.T) {
	edits := map[string]func(*jetstream.ConsumerInfo){
		"abandoned": func(*jetstream.ConsumerInfo) {},
		"foreign":   func(c *jetstream.ConsumerInfo) { c.Config.Description = "ours too" },
		"durable":   func(c *jetstream.ConsumerInfo) { c.Config.Durable = "durable" },
		"pulling":   func(c *jetstream.ConsumerInfo) { c.NumWaiting = 1 },
		"new":       func(c *jetstream.ConsumerInfo) { c.Created = c.TimeStamp.Add(-natsTimeout) },
	}
	stream := &listedStream{consumers: make(consumerList, len(edits))}
	for name, edit := range edits {
		c := &jetstream.ConsumerInfo{Name: name, Config: jetstream.ConsumerConfig{Description: "ours"}, Created: time.Unix(0, 0), TimeStamp: time.Unix(3600, 0)}
		edit(c)
		stream.consumers <- c
	}
	close(stream.consumers)

	if !deleteAbandoned(t.Context(), stream, "ours") || !slices.Equal(stream.deleted, []string{"abandoned"}) {
		t.Errorf("deleted are %q", stream.deleted)
	}
}
