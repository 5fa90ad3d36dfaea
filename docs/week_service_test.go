package docs_test

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// administrator is what the most powerful role of a user may do. It always owns the database.
type administrator string

const (
	grantsMembership administrator = "grants rds_replication"
	hasAttribute     administrator = "has REPLICATION" // and passes it on from PostgreSQL 16 on
	createsRoles     administrator = "only creates roles"
	onlyRole         administrator = "is the only role"
)

// circumstances describe a managed database and its user. In the zero value of each field, nothing is missing.
type circumstances struct {
	Administrator administrator
	Brand         brand
	Polls         bool
	SkipsDoctor   bool // so the advice is that of tidegate run

	AppOwnsTables bool
	Partitioned   bool   // the outbox of events is, by its time
	Hardened      bool   // PUBLIC has no privileges
	Revoked       string // what the bridge's role loses between the SQL and its first start
	NoFreeSlot    bool
	Connections   int  // a limit that is set at the same time
	Pooled        bool // the user's address is that of a pooler which drops the parameter replication
	OnlyPooled    bool // and there is no other
}

// drawCircumstances takes the main obstacle from the seed, so that sixteen seeds have each with and without the doctor. It draws the rest.
func drawCircumstances(seed int) circumstances {
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	replicating := []administrator{grantsMembership, hasAttribute}[r.IntN(2)]
	obstacles := []circumstances{
		{Administrator: onlyRole},
		{Administrator: replicating, Pooled: true},
		{Administrator: replicating, NoFreeSlot: true},
		{Administrator: replicating, Connections: 1 + r.IntN(3)},
		{Administrator: createsRoles, Polls: true, Connections: 1 + r.IntN(3)},
		{Administrator: replicating, Pooled: true, OnlyPooled: true},
		{Administrator: createsRoles},
		{Administrator: hasAttribute},
	}

	c := obstacles[seed%len(obstacles)]
	c.SkipsDoctor = seed/len(obstacles)%2 == 0
	c.Hardened = r.IntN(2) == 0
	c.AppOwnsTables = c.Administrator != onlyRole && r.IntN(2) == 0

	privileges := []string{"", "SELECT ON outbox", "SELECT ON features", "ALL ON feature_outbox"}
	if c.Hardened {
		privileges = append(privileges, "SELECT ON spatial_ref_sys", "USAGE ON SCHEMA public", "CONNECT ON DATABASE app")
	}
	c.Revoked = privileges[r.IntN(len(privileges))]

	c.Partitioned = seed%3 == 2
	switch seed % 4 {
	case 1:
		c.Brand, c.Administrator = neon, hasAttribute
	case 2:
		c.Brand = planetScale
	}

	switch seed { // from seed 9 on, these obstacles come again without these rules
	case 3:
		c.Brand, c.Administrator = cloudSQL, createsRoles
	case 4:
		c.Brand, c.Polls = timescale, false // init has to choose polling
	case 6:
		c.Brand = render
	case 7:
		c.Brand, c.Administrator = azure, createsRoles
	case 8:
		c.Brand = heroku
	}
	return c
}

// commonTables are the two outboxes that guides to the pattern print, with their relays' indexes.
const commonTables = `
	CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_type text NOT NULL, aggregate_id text NOT NULL,
		event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
	CREATE INDEX ON outbox (created_at) WHERE published_at IS NULL;

	CREATE TABLE features (id bigint PRIMARY KEY, geom geometry(Geometry, 4326), version int NOT NULL DEFAULT 1);
	CREATE TABLE feature_outbox (id bigserial PRIMARY KEY, feature_id bigint NOT NULL, feature_version int NOT NULL, event_type text NOT NULL,
		routing_key text NOT NULL, previous_routing_key text,
		schema_version int NOT NULL DEFAULT 2, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
	CREATE INDEX ON feature_outbox (id) WHERE published_at IS NULL`

// partitionedOutbox replaces the outbox of commonTables. Its rows of 30 days have a partition of their own.
const partitionedOutbox = `;
	ALTER TABLE outbox RENAME TO plain;
	CREATE TABLE outbox (LIKE plain INCLUDING DEFAULTS, PRIMARY KEY (id, created_at)) PARTITION BY RANGE (created_at);
	DROP TABLE plain;
	CREATE INDEX ON outbox (created_at) WHERE published_at IS NULL;
	CREATE TABLE outbox_old PARTITION OF outbox FOR VALUES FROM (current_date - 40) TO (current_date - 20);
	CREATE TABLE outbox_new PARTITION OF outbox FOR VALUES FROM (current_date - 1) TO (current_date + 2)`

// tables returns the SQL that creates the application's tables.
func (c circumstances) tables() string {
	if c.Partitioned {
		return commonTables + partitionedOutbox
	}
	return commonTables
}

// service imitates a managed database. Only the provider has the superuser, whose password the user does not know.
type service struct {
	circumstances

	t  *testing.T
	pg *testkit.PG
	// provider is the superuser's URL, and endpoint has the address that the user is given.
	provider, endpoint string
	// application is the role of the application, and owner that of its tables.
	application, owner string
}

func startService(t *testing.T, c circumstances) *service {
	t.Helper()
	slots := "10"
	if c.NoFreeSlot {
		slots = "1"
	}
	certs := testkit.NewCerts(t, "localhost")
	pg := testkit.Postgres(t, testkit.HostedPG(certs), testkit.Conf("max_replication_slots", slots))

	s := &service{circumstances: c, t: t, pg: pg, provider: pg.URL("app"), endpoint: pg.URL("app"), application: "app", owner: "admin"}
	if c.Administrator == onlyRole {
		s.application = "admin"
	}
	if c.AppOwnsTables {
		s.owner = "app"
	}

	testkit.Exec(t, pg.URL("postgres"), "CREATE ROLE admin LOGIN PASSWORD 'hunter2'; CREATE ROLE app LOGIN PASSWORD 'hunter2';"+map[administrator]string{
		grantsMembership: "ALTER ROLE admin CREATEROLE; CREATE ROLE rds_replication; GRANT rds_replication TO admin WITH ADMIN OPTION",
		hasAttribute:     "ALTER ROLE admin CREATEROLE REPLICATION",
		createsRoles:     "ALTER ROLE admin CREATEROLE",
	}[c.Administrator])
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app OWNER admin")
	s.provide("SELECT pg_create_physical_replication_slot('of_another')")
	s.provide(`CREATE EXTENSION postgis; ALTER TABLE spatial_ref_sys OWNER TO admin;
		GRANT CONNECT ON DATABASE app TO app; GRANT USAGE, CREATE ON SCHEMA public TO app; GRANT SELECT ON spatial_ref_sys TO app`)
	s.provide("SET LOCAL ROLE " + s.owner + ";" + c.tables())
	s.imitate(certs)

	if c.Hardened {
		s.provide("REVOKE ALL ON DATABASE app FROM PUBLIC; REVOKE ALL ON SCHEMA public FROM PUBLIC; REVOKE ALL ON ALL TABLES IN SCHEMA public FROM PUBLIC")
	}
	if c.Pooled {
		s.endpoint = pg.HostedPooler(t, certs, s.provider, "ignore_startup_parameters = replication")
	}
	return s
}

// provide runs SQL as the superuser. It imitates the provider or the application, and never follows advice.
func (s *service) provide(sql string) {
	s.t.Helper()
	testkit.Exec(s.t, s.provider, sql)
}

func (s *service) holds(condition string) bool {
	s.t.Helper()
	return testkit.Value[bool](s.t, s.provider, "SELECT "+condition)
}

// loginAt returns a URL with another role, and without a password.
func (s *service) loginAt(address, role string) string {
	u, err := url.Parse(address)
	if err != nil {
		s.t.Fatal(err)
	}
	if s.Brand == planetScale && address == s.endpoint {
		role += branch
	}
	u.User = url.User(role)
	return u.String()
}

// administer calls do, which may change roles. RDS lets members of rds_replication replicate without the attribute. PostgreSQL itself does
// not, so the bridge's role has the attribute at all other times.
func (s *service) administer(do func()) {
	const member = "EXISTS (SELECT FROM pg_auth_members WHERE roleid = to_regrole('rds_replication') AND member = to_regrole('tidegate'))"
	if s.holds(member) {
		s.provide("ALTER ROLE tidegate NOREPLICATION")
	}
	defer s.lendReplication()()
	do()
	s.checkNoHashWasSent()
	s.askSupport()
	if s.holds(member) {
		s.provide("ALTER ROLE tidegate REPLICATION")
	}
}

// runAs runs SQL as one of the user's roles.
func (s *service) runAs(role, sql string) (err error) {
	s.t.Helper()
	if role != "admin" && role != s.application {
		return fmt.Errorf("the user has no role %s", role)
	}

	s.t.Logf("as %s: %s", role, sql)
	if s.allowsBeyondPostgres(role, sql) {
		s.provide(sql)
		return nil
	}
	s.administer(func() {
		var conn *pgx.Conn
		if conn, err = pgx.Connect(s.t.Context(), s.provider); err != nil {
			return
		}
		defer conn.Close(s.t.Context())
		if _, err = conn.Exec(s.t.Context(), "SET SESSION AUTHORIZATION "+role); err == nil {
			_, err = conn.Exec(s.t.Context(), sql)
		}
	})
	return err
}

// restrict takes away what the circumstances say, once the bridge's role is set up.
func (s *service) restrict() {
	s.t.Helper()
	if s.Revoked != "" && s.holds("to_regrole('tidegate') IS NOT NULL") {
		s.provide("REVOKE " + s.Revoked + " FROM tidegate")
	}

	limit := fmt.Sprintf(" CONNECTION LIMIT %d", s.Connections)
	if s.Connections > 0 && s.runAs("admin", "ALTER ROLE tidegate"+limit) != nil {
		s.provide("ALTER DATABASE app" + limit)
	}
}

// write commits three events to each outbox, of an age.
func (s *service) write(age string) {
	s.t.Helper()
	for range 3 {
		s.provide(fmt.Sprintf(`
			INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at) VALUES ('order', '1', 'Placed', '{}', now() - interval '%[1]s');
			WITH feature AS (INSERT INTO features SELECT count(*) + 1, 'SRID=4326;POINT(13.405 52.52)' FROM features RETURNING id, version)
			INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key, created_at)
			SELECT id, version, 'created', '881f1d4895fffff', now() - interval '%[1]s' FROM feature`, age))
	}
}
