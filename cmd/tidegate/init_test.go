package main

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
)

func TestInitChoosesPollingWhereSlotsAreNotAllowed(t *testing.T) {
	server := func(level, version string) detect.Signs {
		return detect.Signs{Settings: map[string]string{"wal_level": level, "server_version_num": version}}
	}
	for _, c := range []struct {
		name, provider string
		signs          detect.Signs
		polls          bool
		note           string
	}{
		{"a slot is possible", "", server("logical", "150014"), false, ""},
		{"PostgreSQL 19 creates slots with wal_level replica", "", server("replica", "190000"), false, ""},
		{"wal_level can be changed", "", server("replica", "150014"), false, "If that is not possible, set source.kind: poll"},
		{"detected service", "", detect.Signs{Host: "dpg-x.frankfurt-postgres.render.com"}, true, "Render has not enabled logical replication"},
		{"enabled on request", "render", server("logical", "150014"), false, ""},
		{"given service", "heroku", server("logical", "150014"), true, "Heroku Postgres allows no logical replication slots"},
	} {
		f := initFlags{provider: c.provider}
		if polls, note := f.withoutSlot(c.signs); polls != c.polls || !strings.Contains(note, c.note) || c.note == "" && note != "" {
			t.Errorf("%s: %t, %q", c.name, polls, note)
		}
	}
}
