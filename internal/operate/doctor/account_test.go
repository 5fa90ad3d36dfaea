package doctor_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestLimitsOfAHostedAccountAreReported(t *testing.T) {
	t.Parallel()
	pg, h := testkit.SharedPostgres(t), testkit.StartHostedNATS(t)
	s, js := newSetup(t, pg, h.Leaf, "hosted", pg.PlainDatabase(t)), h.JetStream(t)
	s.set("nats.jetstream_domain", testkit.HostedDomain)
	s.set("streams[0].max_bytes", "2GiB")
	s.find(s.runDoctor(), expected{check: "account-limits", level: doctor.Fail, seen: "for each stream"})

	config := jetstream.StreamConfig{Name: "HOSTED", Subjects: []string{"hosted.>"}, MaxBytes: 1 << 20, MaxConsumers: 1, Discard: jetstream.DiscardNew}
	if _, err := js.CreateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	if _, err := js.Publish(t.Context(), "hosted.a.b", make([]byte, 900_000)); err != nil {
		t.Fatal(err)
	}
	all := s.runDoctor()
	s.find(all, expected{check: "stream-reads", level: doctor.Warn, seen: "without a direct get"})
	s.find(all, expected{check: "account-limits", level: doctor.Warn, seen: "are used"})

	if _, err := js.CreateConsumer(t.Context(), config.Name, jetstream.ConsumerConfig{Durable: "app"}); err != nil {
		t.Fatal(err)
	}
	s.find(s.runDoctor(), expected{check: "stream-reads", level: doctor.Fail, seen: "would close the link"})
}
