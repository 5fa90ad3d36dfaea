package main

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestOnlyMessagesCountAsRequests(t *testing.T) {
	const sent = "CONNECT {}\r\nPING\r\nSUB inbox 1\r\nPUB a inbox 9\r\nPUB b 0\r\n\r\nHPUB c 12 12\r\nNATS/1.0\r\n\r\n\r\nPUB d 0\r\n\r\n"
	var messages atomic.Int64
	if countMessages(strings.NewReader(sent), &messages); messages.Load() != 3 {
		t.Errorf("counted %d messages, want 3", messages.Load())
	}
}

func TestStatementsThatAreSentTogetherAreOneRoundTrip(t *testing.T) {
	e := &environment{pgURL: testkit.Postgres(t).URL("postgres")}
	t.Cleanup(func() { e.close() })
	m, err := e.newMeter()
	if err != nil {
		t.Fatal(err)
	}
	conn := testkit.Connect(t, m.postgresURL("postgres"))
	m.take()

	for _, sql := range []string{"SELECT 1", "SELECT 2; SELECT 3"} {
		if _, err := conn.Exec(t.Context(), sql, pgx.QueryExecModeSimpleProtocol); err != nil {
			t.Fatal(err)
		}
	}
	if got := m.take().roundTrips; got != 2 || m.mostConnections() != 1 {
		t.Errorf("counted %d round trips on %d connections, want 2 on 1", got, m.mostConnections())
	}
}
