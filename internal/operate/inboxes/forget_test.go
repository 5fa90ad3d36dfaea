package inboxes

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestDiscardAndForgetDeleteOnlyWhatNoInstanceUses(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	exec := func(sql string) { must(conn.Exec(t.Context(), sql)) }
	wantLeft := func(when, want string) {
		t.Helper()
		const query = `SELECT concat_ws('; ', (SELECT string_agg(consumer, ' ' ORDER BY consumer) FROM reader),
			(SELECT string_agg(msg_id, ' ' ORDER BY id) FROM parked), (SELECT count(*) FROM processed))`
		var got string
		if err := conn.QueryRow(t.Context(), query).Scan(&got); err != nil || got != want {
			t.Errorf("%s: the readers, parked events and processed ids are %q, want %q; error %v", when, got, want, err)
		}
	}

	exec(inbox.Schema)
	exec(`SET search_path = tidegate_inbox;
		INSERT INTO reader (consumer, stream, seq, seen, subjects, beat) VALUES
			('own', 's', 0, 0, '', now() + interval '30 min'), ('other', 's', 0, 0, '', '-infinity');
		INSERT INTO parked (consumer, aggregate, msg_id, subject, headers, retry_at) VALUES
			('own', 'a', 'failed', 's', '{}', NULL), ('own', 'a', 'waiting', 's', '{}', now()),
			('own', 'b', 'sending', 's', '{}', ` + receiver.SendingSQL + `), ('other', 'a', 'foreign', 's', '{}', NULL);
		INSERT INTO processed VALUES ('own', 'applied')`)
	in := &Inbox{Name: "own"}
	must(nil, in.connect(t.Context(), &consumers.Database{Conn: conn}))
	defer in.Close()

	events := []Event{{Parked: inbox.Parked{ID: 1, Aggregate: "a"}}, {Parked: inbox.Parked{ID: 3, Aggregate: "b"}}, {Parked: inbox.Parked{ID: 4, Aggregate: "a"}}}
	must(nil, in.Discard(t.Context(), events, func(*Event) {
		wantLeft("while a request is under way", "other own; waiting sending foreign; 1")
		exec("DELETE FROM parked WHERE msg_id = 'sending'") // the application has accepted it
	}))
	if events[0].Outcome != Discarded || events[1].Outcome != Finished {
		t.Errorf("the outcomes are %+v", events)
	}

	if _, err := in.Forget(t.Context()); err == nil {
		t.Error("a running consumer is forgotten")
	}
	wantLeft("while the consumer runs", "other own; waiting foreign; 1")

	exec("UPDATE reader SET beat = '-infinity'")
	must(in.Forget(t.Context()))
	wantLeft("after it has stopped", "other; foreign; 1")
}
