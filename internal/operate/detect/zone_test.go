package detect_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAnotherZoneThanTheServersIsSetOrAskedFor(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	const west, east = "America/New_York", "Asia/Tokyo"
	for _, c := range []struct {
		server, application, created string
		key                          any
		asked                        bool
	}{
		{west, "UTC", "timestamp", nil, true},
		{east, "UTC", "timestamp", nil, true},
		{east, "UTC", "timestamptz", "UTC", false},
		{east, "UTC", "timestamp DEFAULT (now() AT TIME ZONE 'utc')", "UTC", false},
		{"UTC", east, "timestamp", nil, true},
		{"UTC", west, "timestamp DEFAULT timezone('" + west + "', now())", west, false},
		{"Etc/UTC", "UTC", "timestamp DEFAULT timezone('utc', now())", nil, false},
		{"UTC", "UTC", "timestamp", nil, false},
		{"utc", "UTC", "timestamp", nil, false},
		{"cet", "CET", "timestamp DEFAULT timezone('Europe/Berlin', now())", nil, false},
		{"-5", "UTC", "timestamp", nil, true},
	} {
		testkit.Exec(t, url, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = %L', current_database(), '`+c.server+`'); END $$`)
		finds, _ := search(t, testkit.Connect(t, url), "DROP TABLE IF EXISTS outbox; SET timezone = '"+c.application+"';"+
			"CREATE TABLE outbox (id serial PRIMARY KEY, payload jsonb, available_at timestamp, created_at "+c.created+");"+
			"INSERT INTO outbox (available_at, created_at) VALUES (now(), now()), (now(), 'infinity'); SET timezone = 'UTC'")
		f := finds[0].For(true)
		if asked := strings.Contains(askedKeys(f.Questions), "time_zone"); f.Keys["time_zone"] != c.key || asked != c.asked {
			t.Errorf("%+v: time_zone is %v, with the questions %v", c, f.Keys["time_zone"], f.Questions)
		}
	}
}

func TestOnlyAFreshRowInUTCSpeaksAgainstAnEasternZone(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET timezone = %L', current_database(), 'Asia/Tokyo'); END $$`)
	conn := testkit.Connect(t, url)

	const utc, local = "(now() AT TIME ZONE 'UTC')", "(now() AT TIME ZONE 'Asia/Tokyo')"
	for rows, warns := range map[string]bool{
		utc:                    true,
		utc + ", ('infinity')": true,
		local:                  false,
		utc + ", " + local:     false,
		"('2020-01-01')":       false,
	} {
		for _, id := range []string{"serial PRIMARY KEY", "uuid"} {
			testkit.Exec(t, url, "DROP TABLE IF EXISTS outbox; CREATE TABLE outbox (id "+id+", at timestamp); INSERT INTO outbox (at) VALUES "+rows)
			d, err := detect.Times{Table: "public.outbox", Created: "at"}.Doubt(t.Context(), conn)
			if err != nil || d == nil || d.Minor == warns || d.Zone != "" {
				t.Errorf("id %s, rows %s: %+v, %v", id, rows, d, err)
			}
		}
	}
}
