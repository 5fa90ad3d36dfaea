package detect

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
)

// Signs holds properties of a server that may identify its provider. Any role may read them.
type Signs struct {
	Settings map[string]string
	Roles    []string
	Host     string
}

// ReadSigns reads the signs of a connection's server.
func ReadSigns(ctx context.Context, conn *pgx.Conn) (s Signs, err error) {
	s.Settings, s.Host = map[string]string{}, conn.Config().Host
	rows, err := conn.Query(ctx, `SELECT name, setting FROM pg_settings`)
	if err != nil {
		return s, err
	}
	var name, value string
	if _, err := pgx.ForEachRow(rows, []any{&name, &value}, func() error {
		s.Settings[name] = value
		return nil
	}); err != nil {
		return s, err
	}
	if rows, err = conn.Query(ctx, `SELECT rolname::text FROM pg_roles`); err != nil {
		return s, err
	}
	s.Roles, err = pgx.CollectRows(rows, pgx.RowTo[string])
	return s, err
}

// sign is a setting, a role or a host that identifies a provider. The first match counts, because Aurora also has the signs of RDS.
type sign struct{ provider, setting, role, host string }

func allSigns() []sign {
	return []sign{
		{provider: "aurora", setting: "aurora."},
		{provider: "aurora", setting: "aurora_"},
		{provider: "rds", setting: "rds."},
		{provider: "rds", role: grants.OwnRole("rds")},
		{provider: "alloydb", setting: "alloydb."},
		{provider: "alloydb", role: grants.OwnRole("alloydb")},
		{provider: "cloudsql", setting: "cloudsql."},
		{provider: "cloudsql", role: grants.OwnRole("cloudsql")},
		{provider: "azure", setting: "azure."},
		{provider: "azure", role: grants.OwnRole("azure")},
		{provider: "supabase", role: grants.OwnRole("supabase")},
		{provider: "supabase", host: ".supabase."},
		{provider: "neon", setting: "neon."},
		{provider: "neon", role: grants.OwnRole("neon")},
		{provider: "neon", host: ".neon.tech"},
		{provider: "crunchy", host: ".postgresbridge.com"},
		{provider: "aiven", role: grants.OwnRole("aiven")},
		{provider: "aiven", host: ".aivencloud.com"},
		{provider: "planetscale", role: grants.OwnRole("planetscale")},
		{provider: "timescale", role: grants.OwnRole("timescale")},
		{provider: "timescale", host: ".tsdb.cloud.timescale.com"},
		{provider: "render", host: ".render.com"},
		{provider: "heroku", setting: "heroku."},
	}
}

// Provider returns the detected provider by its name in package grants, "self" if no sign matches.
func (s Signs) Provider() string {
	for _, one := range allSigns() {
		if s.has(one) {
			return one.provider
		}
	}
	return "self"
}

func (s Signs) has(one sign) bool {
	switch {
	case one.setting != "":
		return s.hasSetting(one.setting)
	case one.role != "":
		return slices.Contains(s.Roles, one.role)
	}
	return strings.Contains(s.Host, one.host)
}

func (s Signs) hasSetting(prefix string) bool {
	for name := range s.Settings {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}
