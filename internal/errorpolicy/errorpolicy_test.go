package errorpolicy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestErrorsAreRetriedOrHaveTheirExitCode(t *testing.T) {
	pg := func(code string) error {
		return fmt.Errorf("read replication stream: %w", &pgconn.PgError{Code: code, Message: "m"})
	}
	stream := &publish.Stream{Name: "OUTBOX"}
	for _, tc := range []struct {
		name string
		err  error
		code int
		hint string // part of the hint; "" accepts any hint that is not empty
	}{
		{"PostgreSQL shuts down", ErrShutdown, transient, ""},
		{"PostgreSQL shuts down, and another instance wrote the checkpoint", errors.Join(ErrShutdown, FromNATS(&publish.ConflictError{})), transient, ""},
		{"another instance creates the slot", fmt.Errorf("create slot: %w", ErrConcurrentStart), transient, ""},
		{"57P01", pg("57P01"), transient, ""},
		{"57P03", pg("57P03"), transient, ""},
		{"08006", pg("08006"), transient, ""},
		{"disk full", pg("53100"), transient, ""},
		{"slot is active", &slot.ActiveError{Slot: "s", PID: 7}, transient, ""},
		{"silent server", slot.ErrSilent, transient, ""},
		{"broken connection", fmt.Errorf("read replication stream: %w", io.ErrUnexpectedEOF), transient, ""},
		{"timeout", fmt.Errorf("inspect server: %w", context.DeadlineExceeded), transient, ""},
		{"NATS down", FromNATS(nats.ErrNoServers), transient, ""},
		{"NATS disconnected", FromNATS(nats.ErrDisconnected), transient, ""},
		{"no responders", FromNATS(nats.ErrNoResponders), transient, ""},
		{"stream full", FromNATS(&publish.AckError{Code: 503, ErrCode: 10077}), transient, ""},
		{"another instance wrote the checkpoint", FromNATS(&publish.ConflictError{Source: "app"}), transient, ""},

		{"slot dropped", &slot.MissingSlotError{Slot: "s"}, exitcode.SlotLost, "tidegate recover"},
		{"slot lost", &slot.LostError{Slot: "s", Reason: "wal_removed"}, exitcode.SlotLost, "max_slot_wal_keep_size"},
		{"wal_level", &slot.RefusedError{Check: "wal_level", Fix: "ALTER SYSTEM"}, exitcode.Postgres, "ALTER SYSTEM"},
		{"no replication", pg("42501"), exitcode.Postgres, "privilege"},
		{"slot creation timed out", &slot.CreateTimeoutError{Slot: "s", Blockers: []slot.Blocker{{PID: 42}}}, exitcode.Postgres, "pg_terminate_backend(42)"},
		{"publication altered", &slot.DriftError{Object: "publication p", Fix: "ALTER PUBLICATION"}, exitcode.Drift, "ALTER PUBLICATION"},
		{"column missing", &event.SchemaError{Table: "public.outbox", Column: "id", Reason: "missing"}, exitcode.Drift, "outboxes[].columns"},
		{"no folder for temporary files", FromNATS(&missing.TempFileError{Err: fs.ErrPermission}), exitcode.Usage, "TMPDIR"},
		{"table without an ordering column", &outboxsql.OrderError{Table: "public.outbox"}, exitcode.Usage, "order_by"},

		{"stream narrowed", FromNATS(&publish.NotCoveredError{Stream: "OUTBOX", Subject: "a.b"}), exitcode.Drift, "nats stream edit"},
		{"stream purged", FromNATS(&publish.LostError{Stream: "OUTBOX"}), exitcode.NATS, "restore"},
		{"foreign stream", FromNATS(&publish.ForeignAckError{Subject: "a", Want: "OUTBOX", Got: "B"}), exitcode.NATS, "subjects"},
		{"permission", FromNATS(&publish.RefusedError{Doing: "use NATS", Err: nats.ErrPermissionViolation, Fix: "grant it"}), exitcode.NATS, "grant it"},
		{"NATS client stopped reconnecting", FromNATS(&publish.RefusedError{Doing: "reconnect", Err: nats.ErrConnectionClosed, Fix: "look"}), exitcode.NATS, "look"},
		{"stream sealed", FromNATS(&publish.StreamError{Stream: stream.Name, Reason: "it is sealed", Fix: "name another"}), exitcode.NATS, "name another"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			err := Fatal(tc.err)
			switch {
			case tc.code == transient && err != nil:
				t.Fatalf("not retried: %v (code %d)", err, exitcode.Code(err))
			case tc.code == transient:
				return
			case err == nil:
				t.Fatal("retried")
			case exitcode.Code(err) != tc.code || exitcode.Hint(err) == "" || !strings.Contains(exitcode.Hint(err), tc.hint):
				t.Fatalf("code %d, hint %q; want %d and %q", exitcode.Code(err), exitcode.Hint(err), tc.code, tc.hint)
			}
		})
	}
}

func TestRunningBridgeWaitsForASubjectButNotForOtherSettings(t *testing.T) {
	var p Policy
	p.Running()
	if err := p.Fatal(FromNATS(&publish.StreamError{Stream: "OUTBOX", LacksSubject: true})); err != nil {
		t.Errorf("a missing subject ends the bridge: %v", err)
	}
	if p.Fatal(FromNATS(&publish.StreamError{Stream: "OUTBOX"})) == nil {
		t.Error("the bridge waits for a stream that is unfit")
	}
}

func TestMalformedDataIsRetriedOnce(t *testing.T) {
	var policy Policy
	malformed := fmt.Errorf("decode message: %w", decoder.ErrMalformed)
	if err := policy.Fatal(malformed); err != nil {
		t.Fatalf("the first time: %v", err)
	}
	if err := policy.Fatal(ErrShutdown); err != nil {
		t.Fatal(err)
	}
	if err := policy.Fatal(fmt.Errorf("read: %w", wire.ErrMalformed)); err != nil {
		t.Fatalf("the first time in a row: %v", err)
	}
	if err := policy.Fatal(malformed); exitcode.Code(err) != exitcode.Unexpected {
		t.Fatalf("the second time in a row: %v", err)
	}
}

func TestSlotLostDuringAcquisitionIsRetriedOnce(t *testing.T) {
	var policy Policy
	notHeld := fmt.Errorf("read slot position: %w", &slot.RefusedError{Check: "postgres.replication_url", Err: slot.ErrNotHeld})
	if err := policy.Fatal(notHeld); err != nil {
		t.Fatalf("the first time: %v", err)
	}
	if err := policy.Fatal(notHeld); exitcode.Code(err) != exitcode.Postgres {
		t.Fatalf("the second time in a row: %v", err)
	}
}

func TestCommandSaysWhatToCheckAfterATransientError(t *testing.T) {
	for _, tc := range []struct {
		err  error
		code int
		hint string
	}{
		{FromNATS(nats.ErrNoServers), exitcode.NATS, "nats.url"},
		{&pgconn.PgError{Code: "57P03"}, exitcode.Postgres, "tidegate doctor"},
	} {
		if err := ToExit(tc.err); exitcode.Code(err) != tc.code || !strings.Contains(exitcode.Hint(err), tc.hint) {
			t.Errorf("%v: code %d and hint %q, want %d and %q", tc.err, exitcode.Code(err), exitcode.Hint(err), tc.code, tc.hint)
		}
	}
}
