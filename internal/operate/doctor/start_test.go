package doctor_test

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestDoctorAdvisesNoSecondCopyOfPublishedRows(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "twice", pg.PlainDatabase(t))
	s.runUntilStored(s.insert)
	s.admin("SELECT pg_drop_replication_slot('s_twice')")
	if err := s.nats.JetStream(t).DeleteKeyValue(t.Context(), publish.Bucket); err != nil {
		t.Fatal(err)
	}

	refusal := s.find(s.runDoctor(), expected{check: "start", level: doctor.Fail, seen: "it has published before"})
	var settings []string
	for _, step := range refusal.Fix {
		if step.Kind == doctor.Config {
			settings = append(settings, step.Text)
		}
	}
	if !slices.Equal(settings, []string{"slot.snapshot: skip"}) {
		t.Errorf("doctor advises the settings %q", settings)
	}
}
