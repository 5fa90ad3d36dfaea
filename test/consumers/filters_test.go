package consumers_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestAFilterThatCanMatchNothingIsNotOK(t *testing.T) {
	s := start(t, env.Options{})
	s.write("order", 1, "e")
	_, stop := s.inbox(inbox.Config{Name: "inbox", Subjects: []string{"outbox.order"}})
	s.await("EXISTS (TABLE tidegate_inbox.reader)")
	stop()
	env.Stop(t, s.bridge)
	settings := must(s.JS.Stream(t.Context(), env.Stream)).CachedInfo().Config
	update := func(subjects ...string) {
		settings.Subjects = append(subjects, "outbox.*.*")
		must(s.JS.UpdateStream(t.Context(), settings))
	}
	update("billing.>", "outbox.*.*.*", "earlier.>")
	must(s.JS.Publish(t.Context(), "earlier.order", nil))
	must(s.JS.Publish(t.Context(), "outbox.mapped.order.1", nil))
	update("billing.>", "outbox.*.*.*")
	for name, filters := range map[string][]string{
		"never":   {"outbox.order"},
		"quiet":   {"outbox.invoice.*"},
		"partly":  {"outbox.order", "outbox.invoice.*"},
		"foreign": {"billing.paid"},
		"earlier": {"earlier.*"},
		"mapped":  {"outbox.mapped.*.*"},
		"unused":  {"outbox.other.*.*"},
	} {
		s.durable(jetstream.ConsumerConfig{Durable: name, FilterSubjects: filters, DeliverPolicy: jetstream.DeliverNewPolicy})
	}
	want := func(code int, levels map[string]string) {
		t.Helper()
		all := s.show(code, "consumers")
		for name, level := range levels {
			if got := all[name].Level; got != level {
				t.Errorf("%s is %q, want %s", name, got, level)
			}
		}
	}
	want(0, map[string]string{
		"inbox": "warn", "never": "warn", "unused": "unknown", "quiet": "ok", "partly": "ok", "foreign": "ok", "earlier": "ok", "mapped": "ok",
	})
	s.wantText(s.run(0, "consumers", "show", "never"), "outbox.order matches no subject", "outbox.*.*")

	settings.SubjectTransform = &jetstream.SubjectTransformConfig{Source: "outbox.*.1", Destination: "outbox.{{wildcard(1)}}"}
	update()
	want(0, map[string]string{"inbox": "ok", "never": "ok"})
}
