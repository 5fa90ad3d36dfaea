package slotmonitor

import (
	"net/url"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestEachHostIsAskedWithTheClientCertificate(t *testing.T) {
	t.Parallel()
	certs := testkit.NewCerts(t, "postgres")
	pg := testkit.Postgres(t, testkit.PGTLS(certs), testkit.HBA("hostssl all all 127.0.0.1/32 cert"))
	address, err := url.Parse(pg.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	for _, mode := range []string{"allow", "prefer", "require"} { // with allow, TLS is the second attempt
		all, err := pgx.ParseConfig("user=postgres host=127.0.0.1,localhost port=" + address.Port() + " sslmode=" + mode +
			" sslcert=" + certs.ClientCertFile + " sslkey=" + certs.ClientKeyFile)
		if err != nil {
			t.Fatal(err)
		}
		hosts := eachHost(all)
		if len(hosts) != 2 {
			t.Fatalf("sslmode=%s: two hosts have become %d", mode, len(hosts))
		}
		for _, host := range hosts {
			conn, err := pgx.ConnectConfig(t.Context(), host)
			if err != nil {
				t.Fatalf("sslmode=%s, %s: %v", mode, host.Host, err)
			}
			conn.Close(t.Context())
		}
	}
}
