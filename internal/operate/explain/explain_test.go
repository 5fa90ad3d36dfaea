package explain_test

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// rowID returns the outbox id of row n, which Insert has written.
func rowID(t *testing.T, e *inprocess.Parking, n string) string {
	t.Helper()
	return testkit.Value[string](t, e.URL, "SELECT id::text FROM outbox WHERE event_type = $1", n)
}

func TestExplainFindsARowInEveryState(t *testing.T) {
	t.Parallel()
	e := inprocess.NewParking(t, testkit.SharedPostgres(t))
	e.Insert("a", 1, 10)
	e.Config.Slot.Snapshot = "publish"
	x := inprocess.WantExplained(t, e.Config, rowID(t, e, "1"), explain.StateWaiting, "the slot does not exist")
	if _, err := e.JS.KeyValue(t.Context(), "tidegate"); err == nil {
		t.Error("explain created the checkpoint bucket")
	}
	if len(x.Copies) != 0 || !x.InTable || x.Message == nil {
		t.Errorf("%+v", x)
	}
	b := e.StartStreaming(t)
	e.Insert("a", 2, 2000)
	e.Insert("a", 3, 10)
	e.Insert("b", 4, 10)
	e.WantStates("parked 2, waiting 3")
	e.WantEvents("b", "4")
	inprocess.WantAsStored(t, e, inprocess.WantExplained(t, e.Config, "public.outbox:"+rowID(t, e, "1"), explain.StatePublished, "stream OUTBOX has it at sequence 1, stored at "))
	inprocess.WantAsStored(t, e, inprocess.WantExplained(t, e.Config, rowID(t, e, "4"), explain.StatePublished, "stream OUTBOX has it at sequence 2, stored at "))
	if x := inprocess.WantExplained(t, e.Config, rowID(t, e, "2"), "parked", "the limit is 1000"); x.Parked == nil || !strings.Contains(x.Refused, "the limit is 1000") {
		t.Errorf("%+v", x)
	}
	inprocess.WantExplained(t, e.Config, rowID(t, e, "3"), explain.StateWaiting, "waits behind a parked row")

	id := rowID(t, e, "4")
	testkit.Exec(t, e.URL, "DELETE FROM outbox WHERE event_type = '4'")
	if x := inprocess.WantExplained(t, e.Config, id, explain.StatePublished, "sequence 2"); x.InTable || x.Message != nil {
		t.Errorf("%+v", x)
	}
	inprocess.WantExplained(t, e.Config, "00000000-0000-0000-0000-000000000000", explain.StateNowhere, "is neither in public.outbox, nor in stream OUTBOX")

	_, err := e.JS.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: 1000, MaxMsgs: 1, Duplicates: 2 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 30*time.Second, func() bool {
		x, err := inprocess.Explain(t, e.Config, rowID(t, e, "1"))
		return err == nil && x.State == explain.StateGone && strings.Contains(x.Detail, "or it was skipped") && strings.Contains(x.Detail, "begins at sequence 2")
	}, "the row is explained as gone")
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	e.Insert("b", 5, 10)
	inprocess.WantExplained(t, e.Config, rowID(t, e, "5"), explain.StateWaiting, "no bridge is running")
}

func TestExplainSearchesOnlyTheEndOfTheStreamForAParkedRow(t *testing.T) {
	t.Parallel()
	e := inprocess.NewParking(t, testkit.SharedPostgres(t))
	e.StartStreaming(t)
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 2000)
	e.Insert("a", 3, 10)
	e.WantStates("parked 2, waiting 3")
	e.WantEvents("a", "1")
	for range 600 {
		if _, err := e.JS.Publish(t.Context(), "outbox.other", nil); err != nil {
			t.Fatal(err)
		}
	}
	inprocess.WantExplained(t, e.Config, rowID(t, e, "1"), explain.StatePublished, "sequence 1")
	for n, state := range map[string]string{"2": "parked", "3": explain.StateWaiting} {
		x := inprocess.WantExplained(t, e.Config, rowID(t, e, n), state, "")
		if got := strings.Join(x.Notes, "; "); got != "stream OUTBOX was searched only from sequence 102 on" {
			t.Errorf("row %s has the notes %q", n, got)
		}
	}
}

func TestExplainFindsAnEventAfterItsFeatureMoved(t *testing.T) {
	t.Parallel()
	const id = "6f1c1c52-0d6e-4f0b-8a3c-0f6f8f1f2a10"
	e := inprocess.NewParking(t, testkit.SharedPostgres(t))
	e.Config = inprocess.LeastPrivilegeConfig(t, testkit.SharedPostgres(t), e.URL, e.NATS, inprocess.FeatureConfig+"slot: {name: "+e.Slot+"}\n")
	b := e.StartStreaming(t)
	testkit.Exec(t, e.URL, `INSERT INTO features (id, geom) VALUES (7, 'SRID=4326;POINT(13.405 52.525)');
		INSERT INTO feature_outbox (id, feature_id, feature_version, event_type) VALUES ('`+id+`', 7, 1, 'moved')`)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, e.JS, "GEO") == 1 }, "the row arrives")
	x := inprocess.WantExplained(t, e.Config, "public.feature_outbox:"+id, explain.StatePublished, "stream GEO has it at sequence 1")
	inprocess.WantAsStored(t, e, x)
	if body := string(x.Message.Body); !strings.Contains(body, `"coordinates":[13.405,52.525]`) || !strings.Contains(body, `"tiles":[[14,8802,5372]]`) {
		t.Errorf("body %s", x.Message.Body)
	}
	testkit.Exec(t, e.URL, "UPDATE features SET geom = 'SRID=4326;POINT(2.35 48.85)', version = 2")
	moved := inprocess.WantExplained(t, e.Config, "public.feature_outbox:"+id, explain.StatePublished, "stream GEO has it at sequence 1")
	if moved.Message.Subject == x.Message.Subject || moved.Copies[0].Subject != x.Message.Subject {
		t.Errorf("subject %s, stored under %s", moved.Message.Subject, moved.Copies[0].Subject)
	}
	if _, err := inprocess.Explain(t, e.Config, "1"); exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), "public.outbox, public.feature_outbox") {
		t.Errorf("id without a table: %v, hint %s", err, exitcode.Hint(err))
	}
	if _, err := inprocess.Explain(t, e.Config, "public.outbox:no uuid"); exitcode.Code(err) != exitcode.Usage || !strings.Contains(err.Error(), "not a valid id for public.outbox") {
		t.Errorf("no uuid: %v", err)
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestExplainNeedsOnlySelectOnTheOutbox(t *testing.T) {
	e := inprocess.NewParking(t, testkit.SharedPostgres(t))
	e.Insert("a", 1, 10)
	testkit.Exec(t, e.URL, "DROP ROLE IF EXISTS explainer; CREATE ROLE explainer LOGIN")
	u, err := url.Parse(e.URL)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.User("explainer")
	e.Config.Postgres.URL = u.String()
	if _, err := inprocess.Explain(t, e.Config, rowID(t, e, "1")); exitcode.Code(err) != exitcode.Postgres || !strings.Contains(exitcode.Hint(err), "GRANT SELECT ON public.outbox TO ") {
		t.Errorf("without a privilege: %v, hint %s", err, exitcode.Hint(err))
	}
	testkit.Exec(t, e.URL, "GRANT SELECT ON outbox TO explainer")
	inprocess.WantExplained(t, e.Config, rowID(t, e, "1"), explain.StateWaiting, "the slot does not exist")
	testkit.Exec(t, e.URL, "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
	if _, err := inprocess.Explain(t, e.Config, rowID(t, e, "1")); exitcode.Code(err) != exitcode.Postgres || !strings.Contains(exitcode.Hint(err), "row security") {
		t.Errorf("with row security: %v, hint %s", err, exitcode.Hint(err))
	}
}
