package examples_test

import (
	"os"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

func TestTheTestsOfTheApplicationPassAndLeaveNothing(t *testing.T) {
	printed, err := migrations.PlainScript()
	saved, _ := os.ReadFile("application/migrations/2_outbox.up.sql")
	if err != nil || string(saved) != printed {
		t.Errorf("the example's migration is not the output of tidegate migrate sql --plain (%v)", err)
	}
	url := testkit.Postgres(t).URL("postgres")
	t.Setenv("DATABASE_URL", url)
	build(t, "application", "go", "test", "-count=1", "-vet=off", "-parallel=8", ".")
	const query = "SELECT slot_name::text FROM pg_replication_slots UNION ALL SELECT datname FROM pg_database WHERE starts_with(datname, 'test_')"
	if left := testkit.Column[string](t, url, query); len(left) > 0 {
		t.Errorf("left: %q", left)
	}
}
