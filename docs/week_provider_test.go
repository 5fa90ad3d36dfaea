package docs_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// brand is a provider whose manual has a rule about roles, passwords or user names.
type brand string

const (
	neon        brand = "Neon"        // takes no hashed password
	planetScale brand = "PlanetScale" // routes by the user name, as Supabase's shared pooler does
	cloudSQL    brand = "Cloud SQL"   // lets an administrator without REPLICATION give it to others
	azure       brand = "Azure"       // lets the administrator give REPLICATION to itself
	render      brand = "Render"      // has its support give REPLICATION
	timescale   brand = "Timescale"   // gives nobody REPLICATION
	heroku      brand = "Heroku"      // creates roles only with its CLI, chooses their passwords, and closes the schema public to them
)

// branch is the suffix that every user name has on PlanetScale.
const branch = ".b7x2"

// imitate adds the role by which a provider is recognized, and its router.
func (s *service) imitate(certs *testkit.Certs) {
	switch s.Brand {
	case neon:
		s.provide("CREATE ROLE neon_superuser; GRANT neon_superuser TO admin")
	case planetScale:
		s.provide("CREATE ROLE pscale_superuser; GRANT pscale_superuser TO admin")
		s.endpoint = s.startRouter(certs)
	case cloudSQL:
		s.provide("CREATE ROLE cloudsqlsuperuser; GRANT cloudsqlsuperuser TO admin")
	case azure:
		s.provide("CREATE ROLE azure_pg_admin; GRANT azure_pg_admin TO admin")
	case timescale:
		s.provide("CREATE ROLE tsdbadmin; GRANT tsdbadmin TO admin")
	case heroku:
		s.provide("REVOKE ALL ON SCHEMA public FROM PUBLIC; ALTER SCHEMA public OWNER TO admin")
	case render:
	}
}

// flag returns what the page adds to tidegate init for a provider that has no role by which it is recognized.
func (b brand) flag() string {
	return map[brand]string{heroku: " --provider heroku", render: " --provider render"}[b]
}

// lendReplication imitates Cloud SQL while roles are changed. Before PostgreSQL 16 that would take a superuser, so the user ends up polling.
func (s *service) lendReplication() (takeBack func()) {
	if s.Brand != cloudSQL || s.holds("current_setting('server_version_num')::int < 160000") {
		return func() {}
	}
	s.provide("ALTER ROLE admin REPLICATION")
	return func() { s.provide("ALTER ROLE admin NOREPLICATION") }
}

// askSupport has Render's support let the bridge's role replicate, once that exists.
func (s *service) askSupport() {
	if s.Brand == render && s.holds("to_regrole('tidegate') IS NOT NULL") {
		s.provide("ALTER ROLE tidegate REPLICATION")
	}
}

// allowsBeyondPostgres reports whether the provider lets a role run a statement that PostgreSQL itself would refuse.
func (s *service) allowsBeyondPostgres(role, sql string) bool {
	return s.Brand == azure && role == "admin" && strings.TrimSpace(sql) == "ALTER ROLE admin REPLICATION;"
}

// createWithCLI creates a role as Heroku's CLI does. The password of tidegate maintain is the one that the user's shell has.
func (w *week) createWithCLI(_ *string, role []string) error {
	if role[1] != "tidegate" {
		w.provide("CREATE ROLE " + role[1] + " LOGIN PASSWORD 'hunter2'")
		return nil
	}
	w.provide("CREATE ROLE tidegate LOGIN PASSWORD 'from the CLI'")
	return os.WriteFile(filepath.Join(w.sh.dir, "tidegate.password"), []byte("from the CLI\n"), 0o600)
}

// createInConsole creates a role as Neon's console does, and puts its password where the advice says.
func (w *week) createInConsole(_ *string, role []string) error {
	w.provide("CREATE ROLE " + role[1] + " LOGIN REPLICATION PASSWORD 'from the console' IN ROLE neon_superuser")
	return os.WriteFile(filepath.Join(w.sh.dir, "tidegate.password"), []byte("from the console\n"), 0o600)
}

// checkNoHashWasSent fails on Neon if the SQL has created the bridge's role, which it can do only with a hash.
func (s *service) checkNoHashWasSent() {
	const bySQL = "EXISTS (SELECT FROM pg_authid WHERE rolname = 'tidegate' AND rolpassword IS NOT NULL AND NOT pg_has_role(oid, 'neon_superuser', 'MEMBER'))"
	if s.Brand == neon && s.holds(bySQL) {
		s.t.Fatal("the SQL has given Neon a hashed password")
	}
}

// startRouter returns a URL that leads to the database only for a user name with the branch. The server sees the name without it.
func (s *service) startRouter(certs *testkit.Certs) string {
	u, err := url.Parse(s.provider)
	if err != nil {
		s.t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(certs.ServerCert, certs.ServerKey)
	if err != nil {
		s.t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { listener.Close() }) // the connections end with the server

	target := u.Host
	secure := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	secure.RootCAs.AppendCertsFromPEM(certs.CA)
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go route(client, target, secure)
		}
	}()

	u.Host = listener.Addr().String()
	return u.String()
}

// route passes one connection on. Both of its halves use TLS, as the server demands.
func route(client net.Conn, target string, secure *tls.Config) {
	defer client.Close()
	server, err := net.Dial("tcp", target)
	if err != nil {
		return
	}
	defer server.Close()

	const requestBytes, answerBytes = 8, 1 // with which a client asks for TLS
	if _, err := io.CopyN(server, client, requestBytes); err != nil {
		return
	}
	if _, err := io.CopyN(client, server, answerBytes); err != nil {
		return
	}
	client, server = tls.Server(client, secure), tls.Client(server, &tls.Config{RootCAs: secure.RootCAs, ServerName: "localhost"})

	first, err := pgproto3.NewBackend(client, client).ReceiveStartupMessage()
	if err != nil {
		return
	}
	if login, is := first.(*pgproto3.StartupMessage); is {
		role, hasBranch := strings.CutSuffix(login.Parameters["user"], branch)
		if !hasBranch {
			refusal, _ := (&pgproto3.ErrorResponse{Severity: "FATAL", Code: "28000", Message: "the user name has no branch"}).Encode(nil)
			_, _ = client.Write(refusal)
			return
		}
		login.Parameters["user"] = role
	}
	packet, err := first.Encode(nil)
	if err != nil {
		return
	}

	go func() {
		_, _ = io.Copy(server, io.MultiReader(bytes.NewReader(packet), client))
		server.Close()
	}()
	_, _ = io.Copy(client, server)
}

// checkRuleWasUsed fails if the advice has led the user to polling or to the administrator's login, although the provider offers more.
func (w *week) checkRuleWasUsed() {
	if (w.Brand == azure || w.Brand == render) && !w.hasSlot() {
		w.t.Errorf("the bridge polls on %s", w.Brand)
	}
	if w.Brand == heroku && w.bridgeRole() != "tidegate" {
		w.t.Error("the bridge has no role of its own on Heroku")
	}
}
