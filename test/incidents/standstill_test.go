package incidents_test

import (
	"flag"
	"io"
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// In these incidents nothing is lost yet: the slot retains WAL, and rows wait.

// fillWAL has two causes: the slot is inactive, and a transaction has been open since before.
func fillWAL(s *system) {
	forgotten := testkit.Connect(s.T, s.URL)
	if _, err := forgotten.Exec(s.Context(), "BEGIN; INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', 'forgotten', 'e')"); err != nil {
		s.Fatal(err)
	}
	s.awaitRows(100)
	s.bridge.Kill(s.T)
	testkit.Eventually(s.T, timeout, func() bool {
		testkit.Exec(s.T, s.URL, "SELECT pg_switch_wal()") // the rest of the segment counts as retained
		return testkit.Value[bool](s.T, s.URL, "SELECT safe_wal_size < 0.2 * pg_size_bytes(current_setting('max_slot_wal_keep_size')) FROM pg_replication_slots")
	}, "less than 20%% of the WAL limit is left")
}

// fillIn replaces the placeholders of the guide wal-filling as it says. previous is the output of the command before.
func fillIn(line, previous string) string {
	firstPID := strings.TrimSpace(regexp.MustCompile(`(?m)^ *\d+ `).FindString(previous))
	return strings.NewReplacer("(PID)", "("+firstPID+")", "NEW_LIMIT", "20GB").Replace(line)
}

// checkWALReleased waits until the slot retains little WAL.
func checkWALReleased(s *system) {
	testkit.Eventually(s.T, timeout, func() bool {
		return testkit.Value[bool](s.T, s.URL, "SELECT pg_current_wal_lsn() - restart_lsn < 32 * 1024 * 1024 FROM pg_replication_slots")
	}, "the slot retains less than 32 MiB")
}

// fillStream makes the stream refuse new messages soon.
func fillStream(s *system) {
	stream, err := s.JS.Stream(s.Context(), env.Stream)
	if err != nil {
		s.Fatal(err)
	}
	full := stream.CachedInfo().Config
	full.MaxMsgs = int64(stream.CachedInfo().State.Msgs) + 100
	if _, err := s.JS.UpdateStream(s.Context(), full); err != nil {
		s.Fatal(err)
	}
	s.awaitRows(500)
}

// editStream does what `nats stream edit` does, for the flags that the pages use.
func (s *system) editStream(args []string) {
	s.Helper()
	flags := flag.NewFlagSet("nats stream edit", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	force := flags.Bool("force", false, "")
	stream, err := s.JS.Stream(s.Context(), args[0])
	if err != nil {
		s.Fatal(err)
	}
	config := stream.CachedInfo().Config
	flags.Int64Var(&config.MaxMsgs, "max-msgs", config.MaxMsgs, "")
	flags.Int64Var(&config.MaxBytes, "max-bytes", config.MaxBytes, "")
	if err := flags.Parse(args[1:]); err != nil || !*force {
		s.Fatalf("nats stream edit %q: %v; without --force it asks", args, err)
	}
	if _, err := s.JS.UpdateStream(s.Context(), config); err != nil {
		s.Fatal(err)
	}
}
