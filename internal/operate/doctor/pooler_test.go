package doctor_test

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// pooler forwards sessions as PgBouncer does: it reports its own process ids and refuses replication.
func pooler(t *testing.T, server string) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer client.Close()
				_ = forward(client, server) // it returns when the session ends
			}()
		}
	}()
	return listener.Addr().String()
}

func forward(client net.Conn, server string) error {
	from := pgproto3.NewBackend(client, client)
	message, err := from.ReceiveStartupMessage()
	if err != nil {
		return err
	}
	startup, ok := message.(*pgproto3.StartupMessage)
	if !ok {
		return errors.New("not a startup message")
	}
	if startup.Parameters["replication"] != "" {
		from.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "08P01", Message: "unsupported startup parameter: replication"})
		return from.Flush()
	}
	upstream, err := net.Dial("tcp", server)
	if err != nil {
		return err
	}
	defer upstream.Close()
	to := pgproto3.NewFrontend(upstream, upstream)
	to.Send(startup)
	if err := to.Flush(); err != nil {
		return err
	}
	go func() {
		defer upstream.Close()
		for {
			m, err := from.Receive()
			if err != nil {
				return
			}
			to.Send(m)
			if to.Flush() != nil {
				return
			}
		}
	}()
	for {
		m, err := to.Receive()
		if err != nil {
			return err
		}
		if key, ok := m.(*pgproto3.BackendKeyData); ok {
			m = &pgproto3.BackendKeyData{ProcessID: 1, SecretKey: key.SecretKey}
		}
		from.Send(m)
		if err := from.Flush(); err != nil {
			return err
		}
	}
}

func TestPoolerIsDetected(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "pooled", pg.PlainDatabase(t))
	direct := s.url
	u, err := url.Parse(direct)
	if err != nil {
		t.Fatal(err)
	}
	u.Host = pooler(t, fmt.Sprintf("127.0.0.1:%d", pg.Port()))
	s.set("postgres.url", u.String())
	all := s.runDoctor()
	s.find(all, expected{check: "postgres-replication", level: doctor.Fail, seen: "unsupported startup parameter"})
	fix := s.find(all, expected{check: "postgres-pooler", level: doctor.Fail, seen: "through a pooler"}).Fix
	if len(fix) != 2 || fix[0].Kind != doctor.Config || !strings.Contains(fix[1].Text, "source.kind: poll") {
		t.Fatalf("fix: %+v", fix)
	}
	s.set("postgres.replication_url", direct) // replaces the text in angle brackets
	if all := s.runDoctor(); doctor.Failed(all) > 0 {
		t.Fatalf("with a direct replication connection: %+v", all)
	}
}
