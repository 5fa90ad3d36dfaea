package publish

import (
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

func TestConsumersAreCountedIfTheyMayNotBeListed(t *testing.T) {
	srv := startServer(t, func(o *server.Options) {
		deny := &server.SubjectPermission{Deny: []string{"$JS.API.CONSUMER.LIST.>"}}
		o.Users = []*server.User{{Username: "u", Password: "p", Permissions: &server.Permissions{Publish: deny}}}
	})
	c := connectWith(t, Config{URL: srv.URL(), User: "u", Password: "p"}, Hooks{Refused: func(err error) { t.Error(err) }})
	ctx := testContext(t)
	made, err := c.JetStream().CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"x.*"}, Retention: jetstream.InterestPolicy})
	if err != nil {
		t.Fatal(err)
	}
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")
	for _, want := range []bool{false, true} {
		if in, err := s.ReadInterest(ctx); err != nil || !strings.Contains(in.Unknown, "CONSUMER.LIST.S") || s.Keeps("x.a") != want {
			t.Fatalf("with a consumer: %v; read %+v, %v", want, in, err)
		}
		if _, err := made.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c"}); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStreamThatAcknowledgesBeforeItWritesIsRefused(t *testing.T) {
	c, ctx := connect(t, startServer(t, func(*server.Options) {})), testContext(t) // older servers have no such mode
	if _, err := c.JetStream().CreateStream(ctx, jetstream.StreamConfig{Name: "S", PersistMode: jetstream.AsyncPersistMode}); err != nil {
		t.Fatal(err)
	}
	if _, err := c.EnsureStream(ctx, StreamConfig{Name: "S"}, []string{"S"}, false); err == nil || !strings.Contains(err.Error(), "persist_mode async") {
		t.Fatalf("got %v", err)
	}
}

func TestSubjectThatBeginsWithAWildcardNamesTheMissingKey(t *testing.T) {
	c, ctx := connect(t, startServer(t, func(*server.Options) {})), testContext(t) // older servers allow such a subject
	ensure(t, c, StreamConfig{Name: "OLD", Create: true}, "order.>")
	for _, s := range []StreamConfig{{Name: "NEW", Create: true}, {Name: "NEW"}, {Name: "OLD", Create: true}, {Name: "OLD"}} {
		if _, err := c.EnsureStream(ctx, s, []string{"*.*"}, false); err == nil || !strings.Contains(err.Error(), "streams[].subjects") {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

func TestAStreamKeepsOnlyWhatItsConsumersAreKnownToWant(t *testing.T) {
	c, ctx := connect(t, startServer(t, func(*server.Options) {})), testContext(t) // older servers allow only one filter
	made := must(c.js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"x.*"}, Retention: jetstream.InterestPolicy}))
	must(made.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "one", FilterSubject: "x.a"}))
	must(made.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "two", FilterSubjects: []string{"x.b", "x.c"}}))
	s := ensure(t, c, StreamConfig{Name: "S"}, "x.*")

	must(s.ReadInterest(ctx))
	for _, subject := range []string{"x.a", "x.b", "x.c", "x.none"} {
		if got := s.Keeps(subject); got != (subject != "x.none") {
			t.Errorf("%s is kept: %t", subject, got)
		}
	}

	c.Close()
	if _, err := s.ReadInterest(ctx); err == nil || s.Keeps("x.a") {
		t.Errorf("the consumers still count after a read that has returned %v", err)
	}
}
