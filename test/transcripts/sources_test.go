package transcripts_test

import "testing"

// TestPolling sets up the source that docs/polling.md shows.
func TestPolling(t *testing.T) {
	tell(t, "polling", func(s *session) {
		s.quietly("tidegate migrate up" + atDatabase)
		s.events(1, 3)

		s.do(initialize + " --source-kind poll")
		s.sql(s.quietly("tidegate init --sql"))
		s.do("tidegate doctor")

		s.start(`"msg":"polling"`)
		s.await(caughtUp)
		s.look("tidegate status")
	})
}

// TestOutboxAndTable sets up the source that docs/tables.md shows.
func TestOutboxAndTable(t *testing.T) {
	tell(t, "outbox-and-table", func(s *session) {
		s.quietly("tidegate migrate up" + atDatabase)
		s.sql("CREATE TABLE products (id int PRIMARY KEY, name text); INSERT INTO products VALUES (1, 'Rope'), (2, 'Anchor')")
		s.sql("ALTER TABLE products REPLICA IDENTITY FULL") // otherwise init prints one more line from PostgreSQL 18 on

		s.do(initialize + " --outbox outbox --table products")
		s.sql(s.quietly("tidegate init --sql"))

		s.start(streaming)
		s.await(`"last_copy"`)
		s.events(1, 1)
		s.quietly("tidegate verify")
		s.look("tidegate status")
	})
}
