package acceptance_test

import (
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// outboxes sets the configuration's list of outboxes, given as JSON.
func outboxes(text string) change { return change{"TIDEGATE_OUTBOXES": text} }

func TestUnsuitableTableIsRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	testkit.Exec(t, s.url, `CREATE VIEW outbox_view AS SELECT * FROM outbox; CREATE UNLOGGED TABLE outbox_unlogged (LIKE outbox);
		CREATE TABLE outbox_old (LIKE outbox); CREATE TABLE outbox_2025 () INHERITS (outbox_old)`)
	for name, tc := range map[string]struct {
		change change
		want   refusal
	}{
		"missing table": {
			outboxes(`[{"table": "public.outbx"}]`),
			refusal{exitcode.Postgres, []string{"public.outbx", "does not exist"}, "tidegate migrate up"},
		},
		"view": {
			outboxes(`[{"table": "public.outbox_view"}]`),
			refusal{exitcode.Postgres, []string{"public.outbox_view", "no table"}, "outboxes"},
		},
		"unlogged": {
			outboxes(`[{"table": "public.outbox_unlogged"}]`),
			refusal{exitcode.Postgres, []string{"public.outbox_unlogged", "unlogged"}, "SET LOGGED"},
		},
		"rows in a table that inherits": {
			outboxes(`[{"table": "public.outbox_old"}]`),
			refusal{exitcode.Postgres, []string{"public.outbox_old", "not published: public.outbox_2025"}, "source.kind: poll"},
		},
		"publication missing": {
			change{"TIDEGATE_SLOT_PUBLICATION": "nowhere"},
			refusal{exitcode.Drift, []string{"publication nowhere", "does not exist"}, `CREATE PUBLICATION "nowhere" FOR TABLE "public"."outbox"`},
		},
	} {
		t.Run(name, func(t *testing.T) { s.wantRefusal(t, tc.change, tc.want) })
	}
	s.wantRecovery(t, nil)
}

func TestMissingTableAtTheFirstStartIsRefused(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	for _, snapshot := range []string{"", "publish", "skip"} {
		c := outboxes(`[{"table": "public.outbx"}]`)
		c["TIDEGATE_SLOT_SNAPSHOT"] = snapshot
		s.wantRefusal(t, c, refusal{exitcode.Postgres, []string{"public.outbx", "does not exist"}, "tidegate migrate up"})
	}
	s.runOnce(t)
	s.wantRecovery(t, nil)
}

// TestRowsThatDoNotFitTheMappingAreParked checks that readiness names the table, and that a retry under the right mapping
// publishes the rows.
func TestRowsThatDoNotFitTheMappingAreParked(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	testkit.Exec(t, s.url, "ALTER TABLE outbox ADD COLUMN body text, ADD COLUMN score float8, ADD COLUMN data bytea")
	s.runOnce(t)
	before, parked := s.messages(t), 3 // runOnce leaves 3 rows
	for name, tc := range map[string]struct {
		columns string
		reason  []string
	}{
		"missing column":           {`{"payload": "boddy"}`, []string{"public.outbox", "column boddy", "columns.payload"}},
		"float as aggregate":       {`{"aggregate_id": "score"}`, []string{"public.outbox", "column score", "floating-point"}},
		"bytes as event type":      {`{"event_type": "data"}`, []string{"public.outbox", "column data", "bytea"}},
		"text as creation time":    {`{"created_at": "body"}`, []string{"public.outbox", "column body", "timestamptz"}},
		"timestamp as row headers": {`{"headers": "created_at"}`, []string{"public.outbox", "column created_at", "jsonb"}},
	} {
		t.Run(name, func(t *testing.T) {
			p := s.startWith(t, outboxes(`[{"table": "public.outbox", "columns": `+tc.columns+`}]`))
			testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', $1, 'placed')", name)
			parked++
			s.awaitParked(t, parked)
			testkit.Eventually(t, 20*time.Second, func() bool { // the others wait behind the first row of the table, which has the reason
				reason := s.awaitParked(t, parked)[0].Reason
				return !slices.ContainsFunc(tc.reason, func(part string) bool { return !contains(reason, part) })
			}, "the reason names %q", tc.reason)
			s.awaitUnreadable(t, p, "public.outbox")
			stop(t, p)
		})
	}
	if n := s.messages(t); n != before {
		t.Errorf("%d rows were published although they do not fit the mapping", n-before)
	}
	s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
	s.wantRecovery(t, nil)
}

// awaitUnreadable waits until readiness reports a table that cannot be read as configured.
func (s *system) awaitUnreadable(t *testing.T, p *testkit.Process, table string) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, func() bool {
		_, text := p.Get(t, "/readyz")
		return contains(text, "cannot be read as configured") && contains(text, table)
	}, "/readyz names %s", table)
}

// The mapping is compared with the tables at every start, because the first row of such a table may come days later.
func TestReadinessReportsAMissingColumnBeforeTheFirstRow(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	testkit.Exec(t, s.url, "CREATE TABLE more (LIKE outbox INCLUDING ALL); ALTER TABLE more DROP COLUMN event_type; ALTER PUBLICATION "+s.slot(t)+" ADD TABLE more")
	both := outboxes(`[{"table": "public.outbox"}, {"table": "public.more"}]`)
	s.grant(t, both)
	p := s.startWith(t, both)
	s.insert(t, 3)
	s.awaitStored(t, 20*time.Second)
	s.awaitUnreadable(t, p, "public.more")
	stop(t, p)
	testkit.Exec(t, s.url, "ALTER TABLE more ADD COLUMN event_type text")
	s.wantRecovery(t, both)
}

// TestRowsAfterAColumnRenameAreParked checks that rows with the old columns are published, whether the bridge ran during the change
// or not.
func TestRowsAfterAColumnRenameAreParked(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	p := s.start(t)
	s.insert(t, 3)
	s.awaitStored(t, 20*time.Second)
	const insertRenamed = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, body) VALUES ('order', 'new', 'placed', '{}')"
	testkit.Exec(t, s.url, "ALTER TABLE outbox RENAME COLUMN payload TO body")
	testkit.Exec(t, s.url, insertRenamed)
	s.awaitParked(t, 1)
	s.awaitUnreadable(t, p, "public.outbox")
	stop(t, p)
	renamed := outboxes(`[{"table": "public.outbox", "columns": {"payload": "body"}}]`)
	s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
	s.wantRecovery(t, renamed)

	testkit.Exec(t, s.url, insertRenamed)
	testkit.Exec(t, s.url, insertRenamed)
	testkit.Exec(t, s.url, "ALTER TABLE outbox RENAME COLUMN body TO payload")
	s.insert(t, 2)
	p = s.startWith(t, renamed)
	s.awaitParked(t, 2)
	if rows, messages := s.rows(t), s.messages(t); messages != uint64(rows-2) {
		t.Errorf("of %d rows with the old columns, %d are stored", rows-2, messages)
	}
	stop(t, p)
	s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
	s.wantRecovery(t, nil)
}

func TestDeletedRowsThatAreOlderThanAMappedColumnArePublished(t *testing.T) {
	t.Parallel()
	for _, rows := range []string{"deleted", "kept"} {
		t.Run(rows, func(t *testing.T) {
			t.Parallel()
			s := sharedSystem(t)
			s.runOnce(t)
			written := uint64(s.rows(t))
			testkit.Exec(t, s.url, "DELETE FROM outbox; ALTER TABLE outbox ADD tenant text")
			p := s.startWith(t, outboxes(`[{"table": "public.outbox", "rows": "`+rows+`", "headers": {"Tenant": "tenant"}}]`))
			if rows == "kept" {
				reason := s.awaitParked(t, 3)[0].Reason
				if !contains(reason, "tidegate parked retry --all") {
					t.Errorf("the reason advises no retry: %s", reason)
				}
				s.wantOutput(t, "Asked to retry", "parked", "retry", "--all", "--timeout", "0")
			}
			testkit.Eventually(t, 20*time.Second, func() bool { return s.messages(t) == written }, "every row is stored")
			stop(t, p)
		})
	}
}

func TestPublicationWithoutTheTableIsDrift(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := sharedSystem(t)
	testkit.Exec(t, s.url, "CREATE TABLE other (id int PRIMARY KEY)")
	testkit.Exec(t, s.url, "CREATE PUBLICATION p FOR TABLE other WITH (publish = 'insert', publish_via_partition_root = true)")
	wrong := change{"TIDEGATE_SLOT_PUBLICATION": "p"}
	s.wantRefusal(t, wrong, refusal{exitcode.Drift, []string{"publication p", "public.outbox"}, `ALTER PUBLICATION "p" ADD TABLE "public"."outbox"`})
	if n := testkit.Value[int](t, s.url, "SELECT count(*)::int FROM pg_replication_slots WHERE slot_name = $1", s.slot(t)); n != 0 {
		t.Error("a slot was created for an unsuitable publication")
	}
	testkit.Exec(t, s.url, `ALTER PUBLICATION p ADD TABLE outbox`)
	p := s.startWith(t, wrong)
	s.insert(t, 3)
	s.awaitStored(t, 20*time.Second)
	stop(t, p)
	testkit.Exec(t, s.url, "ALTER PUBLICATION p SET (publish = 'update')")
	s.wantRefusal(t, wrong, refusal{exitcode.Drift, []string{"publication p", "inserts"}, "SET (publish = 'insert, update')"})
	testkit.Exec(t, s.url, "ALTER PUBLICATION p SET (publish = 'insert')")
	s.insert(t, 2)
	s.wantRefusal(t, wrong, refusal{exitcode.Drift, []string{"publication p", "it was altered", "committed between"}, "tidegate recover"})
	code, output := s.bin.Run(t, 30*time.Second, testkit.Call{Args: []string{"accept", "--yes"}, Config: s.config, Env: wrong})
	if code != exitcode.OK || !contains(output, "found: check publication p: it was altered") {
		t.Fatalf("accept ended with %d: %s", code, output)
	}
	s.wantRecovery(t, wrong)
}

func TestUnsuitableSlotIsRefused(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	other := s.pg.PlainDatabase(t)
	name := s.slot(t)
	testkit.Exec(t, other, "SELECT pg_create_logical_replication_slot($1, 'pgoutput')", name+"_elsewhere")
	testkit.Exec(t, s.url, "SELECT pg_create_logical_replication_slot($1, 'test_decoding')", name+"_decoding")
	testkit.Exec(t, s.url, "SELECT pg_create_physical_replication_slot($1)", name+"_physical")
	t.Cleanup(func() { dropSlot(s.pg.URL("postgres"), name+"_physical") })
	for slot, tc := range map[string]refusal{
		name + "_elsewhere": {exitcode.Postgres, []string{name + "_elsewhere", "belongs to database", name}, "slot.name"},
		name + "_decoding":  {exitcode.Postgres, []string{name + "_decoding", "test_decoding", "pgoutput"}, "slot.name"},
		name + "_physical":  {exitcode.Postgres, []string{name + "_physical", "physical"}, "slot.name"},
	} {
		t.Run(slot, func(t *testing.T) { s.wantRefusal(t, change{"TIDEGATE_SLOT_NAME": slot}, tc) })
	}
	s.wantRecovery(t, nil)
}
