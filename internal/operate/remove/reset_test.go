package remove_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var forced = []string{"--yes", "--force"}

func TestResetNamesServersOwnerAndRisksBeforeItRemoves(t *testing.T) {
	withBothKinds(t, func(s site) {
		s.exec("{admin}", createOutbox)
		s.natsURL = "nats://token-of-nats@" + s.nats.Address()
		server := "nats://" + s.nats.Address()
		named := []string{server, `PostgreSQL: database "{db}"`, `records it: database "{db}"`, "holds messages (1)"}
		s.wantTexts(s.resetInVain(0), named...)

		before, _, _ := strings.Cut(s.reset(0, forced...), "Removed")
		s.wantTexts(before, named...)
		s.publishSeed()
	})
}

func TestResetLeavesNeighboursWithSimilarNames(t *testing.T) {
	withBothKinds(t, func(s site) {
		had := map[site]string{}
		for _, name := range []string{"ap", "app_2"} {
			neighbour := s.withSource(name)
			neighbour.addInbox("{admin}")
			had[neighbour] = neighbour.belongings()
		}
		s.addInbox("{admin}")
		s.exec("{admin}", createOutbox)

		s.reset(0, forced...)
		if left := s.belongings(); regexp.MustCompile(`slot|stream|inbox|KV`).MatchString(left) {
			s.Errorf("the reset has left %s", left)
		}
		for neighbour, belongings := range had {
			neighbour.wantBelongings(belongings)
		}

		s.publishSeed()
	})
}

// No slot shows that these publications are in use.
func TestResetLeavesThePublicationsOfOthers(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "wal", testkit.SharedPostgres(t), testkit.NATS(t)).withSource("app")
	s.exec("{admin}", "CREATE TABLE app_2 (id int); ALTER PUBLICATION app ADD TABLE app_2; CREATE PUBLICATION app_2 FOR TABLE app")
	s.reset(0, forced...)
	if got := testkit.Column[string](t, s.superuser, "SELECT pubname || ':' || tablename FROM pg_publication_tables"); len(got) != 3 {
		t.Errorf("the publications have %q, want three tables", got)
	}
}

func TestResetOfASourceThatPollsAfterARefusedStartDropsNoSlot(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "wal", testkit.Postgres(t, testkit.Conf("max_replication_slots", "1")), testkit.NATS(t))
	s.exec("{admin}", createOutbox)
	s.reset(0, forced...)
	s.exec("postgres", "SELECT pg_create_physical_replication_slot('taken')")
	s.run(5, "run")
	s.kind = "poll"
	s = s.withSource("app")

	s.exec("postgres", "SELECT pg_drop_replication_slot('taken')")
	s.exec("postgres", "SELECT pg_create_logical_replication_slot('{db}_app', 'pgoutput')")
	s.reset(0, forced...)
	s.wantTexts(s.belongings(), "slot at")
}

func TestResetAcceptsANewServerWithTheSameDatabaseName(t *testing.T) {
	beginWithProgram(t)
	former := newSite(t, "wal", testkit.Postgres(t), testkit.NATS(t)).withSource("app")
	s := newSite(t, "wal", testkit.Postgres(t), former.nats)
	s.exec("{admin}", createOutbox)
	s.wantTexts(s.reset(0, forced...), "cannot be told from a copy of production")
	s.publishSeed()
}

func TestResetRefusesTheSourceOfADatabaseWithAnotherName(t *testing.T) {
	withBothKinds(t, func(production site) {
		had := production.belongings()
		s := newSite(production.T, "", testkit.SharedPostgres(production), production.nats)
		s.exec("{admin}", createOutbox)
		for _, s.kind = range []string{"wal", "poll"} {
			out := s.resetInVain(2, forced...)
			s.wantTexts(out, s.nats.Address(), production.expand(`belongs to database "{db}"`), "nats.url", "source.name")
			if strings.Contains(out, "--force") {
				s.Error("the refusal advises --force")
			}
		}

		s.name = "development"
		s.exec("{admin}", createOutbox)
		s.reset(0, forced...)
		s.publishSeed()
		production.wantBelongings(had)
	})
}

func TestResetNeedsForceForAConsumerOfAnEmptyStream(t *testing.T) {
	withBothKinds(t, func(s site) {
		s.must(s.stream().Purge(s.Context()))
		_, err := s.stream().CreateConsumer(s.Context(), jetstream.ConsumerConfig{Durable: "billing"})
		s.must(err)
		s.wantTexts(s.resetInVain(2, "--yes"), "has consumers (1)")

		s.must(s.stream().DeleteConsumer(s.Context(), "billing"))
		s.reset(0, "--yes")
	})
}

func TestResetNeedsForceForEventsInTheSlot(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "wal", testkit.SharedPostgres(t), testkit.NATS(t)).withSource("app")
	s.must(s.stream().Purge(t.Context()))
	s.exec("{admin}", insertEvent)
	s.wantTexts(s.resetInVain(2, "--yes"), "not published yet")
	s.wantTexts(s.resetInVain(2, "--yes", "--json"), "not published yet", s.nats.Address(), `"recorded_owner": "database \"{db}\"`)
}

func TestResetDropsTheSlotWithARoleThatMayReplicate(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "wal", testkit.SharedPostgres(t), testkit.NATS(t)).withSource("app")
	s.exec("{admin}", "REVOKE CONNECT ON DATABASE {db} FROM PUBLIC, {bridge}")
	s.reset(0, forced...)
	s.publishSeed()

	s.exec("postgres", "ALTER ROLE {bridge} NOREPLICATION")
	s.resetter = "postgres"
	s.reset(0, forced...)
	s.publishSeed()
}

func TestResetThatCannotFinishDeletesNothingAndItsAdviceCures(t *testing.T) {
	beginWithProgram(t)
	const appOwnsTable = "ALTER TABLE app OWNER TO {app}; "
	const appOwnsAll = appOwnsTable + "ALTER PUBLICATION app OWNER TO {app}; "
	for _, c := range []struct {
		name, kind, resetter, cause string
		code                        int
	}{
		{"publication of a superuser", "wal", "{admin}", "ALTER PUBLICATION app OWNER TO postgres", 5},
		{"publication of the application", "wal", "{admin}", "ALTER PUBLICATION app OWNER TO {app}", 5},
		{"no CREATE on the database", "wal", "{app}", appOwnsAll, 5},
		{"role is gone", "wal", "{admin}", "DROP OWNED BY {bridge}; DROP ROLE {bridge}", 5},
		{"closed database", "wal", "{app}", appOwnsAll + "REVOKE ALL ON DATABASE {db} FROM PUBLIC, {bridge}; GRANT ALL ON DATABASE {db} TO {app}", 5},
		{"closed schema", "poll", "{app}", appOwnsTable + "REVOKE ALL ON SCHEMA public FROM PUBLIC, {bridge}; GRANT ALL ON SCHEMA public TO {app}", 5},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, c.kind, testkit.SharedPostgres(t), testkit.NATS(t)).withSource("app")
			s.exec("{admin}", createOutbox)
			s.exec("postgres", c.cause)
			s.resetter = c.resetter

			s = s.follow(s.resetInVain(c.code, forced...))
			s.reset(0, forced...)
			s.publishSeed()
		})
	}
}

func TestResetWithTwoOwnersNeedsNoSuperuser(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "wal", testkit.SharedPostgres(t), testkit.NATS(t)).withSource("app")
	s.exec("{admin}", "DROP TABLE app")
	s.exec("{app}", createOutbox)
	s.resetter = "{app}"

	s = s.follow(s.resetInVain(5, forced...)) // the publication is the administrator's
	s = s.follow(s.resetInVain(2, forced...)) // the table is the application's
	s.reset(0, forced...)
	s.publishSeed()
}

func TestResetOfTheApplicationsInboxNeedsNoSuperuser(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "wal", testkit.SharedPostgres(t), testkit.NATS(t)).withSource("app")
	s.exec("{admin}", "GRANT CREATE ON DATABASE {db} TO {app}")
	s.addInbox("{app}")
	out := s.resetInVain(2, forced...)
	s.wantTexts(out, "as role {app}")
	s.wantTexts(s.follow(out).reset(0, forced...), "Removed the inbox rows")
}

func TestResetDeletesNothingUntilANewRoleCanLogIn(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "wal", testkit.Postgres(t, testkit.Password("secret")), testkit.NATS(t)).withSource("app")
	s.resetter = "postgres"
	s.exec("postgres", "DROP OWNED BY {bridge}; DROP ROLE {bridge}")
	s.wantTexts(s.resetInVain(5, forced...), `\password {bridge}`)

	s.exec("postgres", "ALTER ROLE {bridge} PASSWORD 'secret'")
	s.reset(0, forced...)
	s.publishSeed()
}

func TestResetDeletesNothingIfNATSRefusesWithoutNotice(t *testing.T) {
	beginWithProgram(t)
	user := testkit.NATSBridgeUser(`permissions: {publish: {deny: ["$JS.API.STREAM.DELETE.*", "$SYS.>"]}}`)
	s := newSite(t, "wal", testkit.SharedPostgres(t), testkit.NATS(t, user)).withSource("app")
	s.natsURL = s.nats.BridgeURL()
	s.wantTexts(s.resetInVain(exitcode.NATS, forced...), "nats stream rm app")
}

func TestResetLeavesAForbiddenStreamToTheUser(t *testing.T) {
	beginWithProgram(t)
	user := testkit.NATSBridgeUser(`permissions: {publish: {deny: ["$JS.API.STREAM.DELETE.*"]}}`)
	s := newSite(t, "wal", testkit.SharedPostgres(t), testkit.NATS(t, user)).withSource("app")
	s.natsURL = s.nats.BridgeURL()
	s.wantTexts(s.reset(3, forced...), "nats stream rm app --server nats://"+s.nats.Address())

	s.must(s.js.DeleteStream(t.Context(), "app"))
	s.reset(0, forced...)
	s.publishSeed()
}
