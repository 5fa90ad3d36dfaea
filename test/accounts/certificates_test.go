package accounts_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/certfault"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestDoctorFollowsTheLifeOfCertificates(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	certs := testkit.NewCerts(t, "postgres")
	pg := testkit.Postgres(t, testkit.PGTLS(certs), testkit.HBA("hostssl all all 127.0.0.1/32 cert"))
	server := testkit.NATS(t, testkit.NATSTLS(certs))

	url := strings.Replace(pg.URL("postgres"), "sslmode=require", "sslmode=verify-full", 1) +
		"&sslcert=" + certs.ClientCertFile + "&sslkey=" + certs.ClientKeyFile + "&sslrootcert=" + certs.CAFile
	config := `{source: {name: app}, postgres: {url: "` + url + `"}, nats: {url: "` + server.URL() + `", ` +
		"tls: {ca: " + certs.CAFile + ", cert: " + certs.ClientCertFile + ", key: " + certs.ClientKeyFile + "}}}"
	doctor := func(t *testing.T) string {
		_, output := testkit.Binary(t).Run(t, time.Minute, testkit.Call{Args: []string{"doctor", "--all"}, Config: config})
		return output
	}

	reissueServer := func(from, until time.Duration) {
		certs.ReissueServer(t, from, until)
		server.Reload(t)
		replaceCertificate(t, pg.Cluster, certs)
	}
	servers := []certfault.Server{certfault.NATS(), certfault.Postgres()}

	reissueServer(-80*day, 10*day)
	certs.ReissueClient(t, -80*day, 10*day)
	for _, s := range servers {
		await(t, "doctor", doctor, "the server's certificate is valid only until", s.RenewServer(), "the client certificate is valid only until", s.RenewClient())
	}

	certs.ReissueClient(t, -80*day, -day)
	for _, s := range servers {
		await(t, "doctor", doctor, s.Step(certfault.ClientExpired))
	}

	certs.ReissueClient(t, -day, 89*day)
	reissueServer(day, 90*day)
	for _, s := range servers {
		await(t, "doctor", doctor, s.Step(certfault.Expired))
	}

	reissueServer(-day, 89*day)
	await(t, "doctor", doctor, "database postgres, as postgres", ", TLS")
	if output := doctor(t); strings.Contains(output, "renew") {
		t.Errorf("new certificates are to be renewed:\n%s", output)
	}
}

func replaceCertificate(t *testing.T, pg *pgcluster.Cluster, certs *testkit.Certs) {
	for name, text := range map[string][]byte{"server.crt": certs.ServerCert, "server.key": certs.ServerKey} {
		if err := os.WriteFile(filepath.Join(pg.DataDir(), name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := pg.Reload(); err != nil {
		t.Fatal(err)
	}
}
