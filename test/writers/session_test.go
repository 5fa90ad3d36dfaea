package writers_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
)

// aggregates is how many there are. Each event's payload is a number that no other has.
const aggregates = 4

// session is one connection to each of the two databases. It changes only its own rows of the captured tables, so it waits for no other.
type session struct {
	*history
	conns [2]*pgx.Conn
	// written holds the events of the open transaction, as aggregate and number.
	written [][2]int
	// rows holds the ids that it has inserted into a captured table. They may be gone.
	rows []int
}

func (s *session) exec(sql string) {
	s.t.Helper()
	s.each(sql, func(conn *pgx.Conn, sql string) error {
		_, err := conn.Exec(s.t.Context(), sql)
		return err
	})
}

func (s *session) each(sql string, run func(conn *pgx.Conn, sql string) error) {
	s.t.Helper()
	s.t.Logf("%d: %.200s", slices.Index(s.sessions, s), sql)
	for i, d := range []*database{s.plain, s.ours} {
		named := strings.NewReplacer("{owner}", d.ownerName, "{database}", s.conns[i].Config().Database).Replace(sql)
		if err := run(s.conns[i], named); err != nil {
			s.t.Fatalf("%s the triggers: %v", []string{"without", "with"}[i], err)
		}
	}
}

// drawTransaction returns the steps of a transaction. A SERIALIZABLE one only inserts, so that it commits without the triggers.
func (s *session) drawTransaction(isSerializable bool) []func() {
	level := pick(s.random, "READ COMMITTED", "READ COMMITTED", "READ COMMITTED", "REPEATABLE READ")
	if isSerializable {
		level = "SERIALIZABLE"
	}
	role := pick(s.random, "writer", "{owner}")
	statements := []func(){
		func() { s.insert(1) }, func() { s.insert(1) }, s.emit, s.insertMany, s.copyIn, s.bringSeq, s.book,
		func() { s.inSavepoint(s.insertMany) },
		func() { s.asReplica(role) },
		func() { s.exec("RESET ALL") },
	}
	if !isSerializable {
		statements = append(statements, s.changeCaptured, s.changeCaptured, func() { s.inSavepoint(s.changeCaptured) })
	}
	if !isSerializable && role != "writer" {
		statements = append(statements, s.upsert, s.updateOwnEvent)
	}

	steps := []func(){func() { s.exec("BEGIN ISOLATION LEVEL " + level + "; SET LOCAL ROLE " + role) }}
	for range 1 + s.random.IntN(5) {
		steps = append(steps, pick(s.random, statements...))
	}
	return append(steps, func() {
		s.commit(pick(s.random, "COMMIT", "COMMIT", "COMMIT", "SET CONSTRAINTS ALL IMMEDIATE; COMMIT", "ROLLBACK", "PREPARE"))
	})
}

func (s *session) commit(how string) {
	if how == "PREPARE" {
		s.exec("PREPARE TRANSACTION '{database}'")
		how = "COMMIT PREPARED '{database}'"
	}
	s.exec(how)
	for _, e := range s.written {
		if how != "ROLLBACK" {
			s.committed[e[0]] = append(s.committed[e[0]], e[1])
		}
	}
	s.written = nil
}

func (s *session) nextNumber() int {
	s.numbers++
	return s.numbers
}

// drawEvents notes so many events as written, and returns each in a format that takes aggregate and number.
func (s *session) drawEvents(n int, format string) (all []string) {
	among := 1 + s.random.IntN(aggregates)
	for range n {
		e := [2]int{s.random.IntN(among), s.nextNumber()}
		s.written = append(s.written, e)
		all = append(all, fmt.Sprintf(format, e[0], e[1]))
	}
	return all
}

const (
	insertEvents = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES "
	anEvent      = "('app', '%d', 'made', '%d')"
)

func (s *session) insert(n int) { s.exec(insertEvents + strings.Join(s.drawEvents(n, anEvent), ", ")) }

func (s *session) insertMany() { s.insert(pick(s.random, 2, 7, 8, 9, 30, 120)) }

func (s *session) emit() {
	s.exec(s.drawEvents(1, "SELECT tidegate.emit('app', '%d', 'made', '%d')")[0])
}

// copyIn may give the ids. PostgreSQL would then draw the numbers of a thousand rows before it inserts them.
func (s *session) copyIn() {
	if s.hasPolicies { // COPY is refused under row security
		s.insertMany()
		return
	}
	columns, format := "", "app\t%[1]d\tmade\t%[2]d\n"
	if s.random.IntN(2) == 0 {
		columns, format = "id, ", "%032[2]x\t"+format
	}
	lines := strings.Join(s.drawEvents(pick(s.random, 1, 5, 20, 1100), format), "")
	s.each("COPY outbox ("+columns+"aggregate_type, aggregate_id, event_type, payload) FROM STDIN", func(conn *pgx.Conn, sql string) error {
		_, err := conn.PgConn().CopyFrom(s.t.Context(), strings.NewReader(lines), sql)
		return err
	})
}

// upsert draws numbers for rows that are not inserted, before it inserts others.
func (s *session) upsert() {
	known := fmt.Sprintf("('%032x', 'app', '%%d', 'made', '%%d')", s.nextNumber())
	row := s.drawEvents(1, known)[0]
	rows := append(slices.Repeat([]string{row}, pick(s.random, 2, 7, 8, 20)), s.drawEvents(12, "(DEFAULT, 'app', '%d', 'made', '%d')")...)
	s.exec("INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES " + strings.Join(rows, ", ") + " ON CONFLICT DO NOTHING")
}

func (s *session) updateOwnEvent() {
	s.insert(2)
	s.exec(fmt.Sprintf("UPDATE outbox SET event_type = 'edited' WHERE aggregate_type = 'app' AND payload = '%d'", s.numbers-1))
}

func (s *session) bringSeq() {
	n := s.nextNumber()
	s.exec(fmt.Sprintf("INSERT INTO outbox (seq, aggregate_type, aggregate_id, event_type, payload) OVERRIDING SYSTEM VALUE VALUES (%d, 'brought', '0', 'made', '%d')",
		pick(s.random, -n, 1_000_000+n), n))
}

func (s *session) inSavepoint(do func()) {
	before := len(s.written)
	s.exec("SAVEPOINT s")
	do()
	if s.random.IntN(2) == 0 {
		s.exec("ROLLBACK TO s")
		s.written = s.written[:before]
	}
	s.exec("RELEASE s")
}

func (s *session) asReplica(role string) {
	s.exec("SET LOCAL ROLE NONE; SET LOCAL session_replication_role = replica; SET LOCAL ROLE " + role)
	s.insert(1)
	s.exec("SET LOCAL ROLE NONE; SET LOCAL session_replication_role = origin; SET LOCAL ROLE " + role)
}

func (s *session) book() {
	a, b := s.nextNumber(), s.nextNumber()
	s.rows = append(s.rows, a, b)
	s.exec(fmt.Sprintf("SELECT book(%d, %d)", a, b))
}

// changeCaptured changes a captured table, which it may name by a partition.
func (s *session) changeCaptured() {
	id, state := s.nextNumber(), s.nextNumber()
	s.rows = append(s.rows, id)
	earlier := pick(s.random, s.rows...)
	table := pick(s.random, "orders", "parts", "parts_low", "parts_high", "parts_highest")
	if strings.HasPrefix(table, "parts_high") {
		id, earlier = id+1_000_000, earlier+1_000_000
	}
	s.exec(fmt.Sprintf(pick(s.random,
		"INSERT INTO %[1]s (id, state) VALUES (%[2]d, %[4]d)",
		"INSERT INTO %[1]s (id, state) VALUES (%[2]d, 0); UPDATE %[1]s SET state = %[4]d WHERE id IN (%[2]d, %[3]d)",
		"INSERT INTO %[1]s (id, state) VALUES (%[3]d, %[4]d) ON CONFLICT (id) DO UPDATE SET state = excluded.state",
		"INSERT INTO %[1]s (id, state) VALUES (%[2]d, %[4]d); DELETE FROM %[1]s WHERE id = %[3]d",
	), table, id, earlier, state))
}
