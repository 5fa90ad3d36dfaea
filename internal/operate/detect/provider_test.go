package detect

import "testing"

func TestProviderIsDetectedFromSettingsRolesAndHost(t *testing.T) {
	for _, tc := range []struct {
		want string
		s    Signs
	}{
		{"self", Signs{Settings: map[string]string{"wal_level": "logical"}, Roles: []string{"postgres"}, Host: "db.example"}},
		{"rds", Signs{Settings: map[string]string{"rds.logical_replication": "on"}}},
		{"aurora", Signs{Settings: map[string]string{"rds.logical_replication": "on", "aurora_compute_plan_id": "on"}}},
		{"cloudsql", Signs{Settings: map[string]string{"cloudsql.logical_decoding": "on"}}},
		{"azure", Signs{Roles: []string{"azure_pg_admin"}}},
		{"neon", Signs{Host: "ep-cool-1.eu-central-1.aws.neon.tech"}},
		{"supabase", Signs{Host: "db.abc.supabase.co"}},
		{"render", Signs{Host: "dpg-x.frankfurt-postgres.render.com"}},
	} {
		if got := tc.s.Provider(); got != tc.want {
			t.Errorf("%+v: %s, want %s", tc.s, got, tc.want)
		}
	}
}
