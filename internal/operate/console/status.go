package console

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/publish"
)

// statusJSON is the state of all parts. Unknown values are null.
type statusJSON struct {
	At       time.Time    `json:"at"`
	Verdict  verdict      `json:"verdict"`
	Postgres partJSON     `json:"postgres"`
	Bridge   bridgeJSON   `json:"bridge"`
	NATS     natsJSON     `json:"nats"`
	Latency  *latencyJSON `json:"latency_ms"`
	WAL      *walJSON     `json:"wal"`
	Backlog  *backlogJSON `json:"backlog"`
	Tables   []tableJSON  `json:"tables,omitempty"`
	Sample   sample       `json:"sample"`
	// Verified is empty with polling.
	Verified []verifiedJSON `json:"verified,omitempty"`
}

type verifiedJSON struct {
	records.Verification
	// Text is the sentence that tidegate status prints.
	Text string `json:"text"`
}

type tableJSON struct {
	changes.Status
	StateText string `json:"state_text"` // State for a person, which also says if the table is stopped
	Copied    string `json:"copied"`
	Saved     bool   `json:"from_checkpoint"`
}

type partJSON struct {
	Up    bool   `json:"up"`
	Level level  `json:"level"`
	Text  string `json:"text"`
}

type bridgeJSON struct {
	partJSON
	Role     *string             `json:"role"`
	InFlight *int                `json:"in_flight"`
	Rate     *slotmonitor.Number `json:"rate"`
	Parked   *int                `json:"parked"` // including Waiting
	Waiting  *int                `json:"parked_waiting"`
}

type natsJSON struct {
	partJSON
	Streams []streamJSON `json:"streams"`
}

type streamJSON struct {
	Name     string  `json:"name"`
	Messages *uint64 `json:"messages"`
	Bytes    *uint64 `json:"bytes"`
}

type latencyJSON struct {
	P50     float64 `json:"p50"`
	P99     float64 `json:"p99"`
	Samples int     `json:"samples"`
}

type walJSON struct {
	Retained  slotmonitor.Number `json:"retained"`
	Limit     slotmonitor.Number `json:"limit"`
	LimitFrom string             `json:"limit_from"`
	Growth    slotmonitor.Number `json:"growth_per_s"`
	ETA       slotmonitor.Number `json:"eta_s"`
	Cause     string             `json:"cause"`
	Lost      bool               `json:"lost"` // the slot
}

type backlogJSON struct {
	Rows   slotmonitor.Number `json:"rows"`
	More   bool               `json:"more"`
	Oldest slotmonitor.Number `json:"oldest_s"`
	AtMost bool               `json:"at_most"` // with a slot, published rows count until their WAL is confirmed

	NotDue     int  `json:"not_due,omitempty"`
	MoreNotDue bool `json:"more_not_due,omitempty"`
}

// statusSilence is how long the reading of the status waits for an answer. With many outboxes, all of it takes longer.
const statusSilence = 8 * time.Second

// status reads the state of all parts.
func (s *Server) status(ctx context.Context, t *tail) *statusJSON {
	ctx, cfg, cancel := s.config.WhileAnswered(ctx, statusSilence)
	defer cancel()
	var (
		f, nats condition.Facts
		out     statusJSON
		both    sync.WaitGroup
	)
	both.Go(func() { out.NATS = s.readNATS(ctx, &nats) })
	both.Go(func() { f, out.Tables, out.Verified = s.readSource(ctx, cfg) })
	both.Wait()
	f.NATSErr, f.StreamErrs = nats.NATSErr, nats.StreamErrs

	out.At, out.Latency = time.Now().UTC(), t.percentiles(time.Now())
	if f.Bridge != nil {
		f.Bridge.Rate = slotmonitor.Number(t.rare.steady(out.At, float64(f.Bridge.Rate)))
	}
	out.Postgres, out.Bridge = postgresPart(ctx, s.src.With(cfg), &f, t), bridgePart(&f, s.Options.Bridge)
	out.judgeParts(&f)
	out.Sample = sampleOf(out.At, &f)

	if b := f.Unpublished(); b != nil {
		out.Backlog = &backlogJSON{b.Rows, b.More, b.LongestWait(), f.Slot != nil, b.NotDue, b.MoreNotDue}
		if b.Why != "" { // the count lacks a locked outbox, and the page would show it as the whole
			out.Backlog.Rows = slotmonitor.Unknown()
		}
	}
	if r := f.Slot; r != nil && r.Exists {
		out.WAL = &walJSON{Retained: r.Retained, Limit: r.Limit, LimitFrom: r.LimitFrom, Growth: r.Growth5m, ETA: r.Forecast(), Lost: r.Level == slotmonitor.Lost}
		if len(r.Causes) > 0 {
			out.WAL.Cause = r.Causes[0].Text
		}
	}

	out.Verdict = verdictOf(&f)
	return &out
}

// readSource reads the state of the bridge and of PostgreSQL.
func (s *Server) readSource(ctx context.Context, cfg *config.Config) (f condition.Facts, tables []tableJSON, verified []verifiedJSON) {
	if s.config.Polls() {
		return status.ReadPolled(ctx, s.src.With(cfg), s.Options.Bridge).Facts, nil, nil
	}
	st := status.Read(ctx, cfg, s.Options.Bridge)
	for _, t := range st.Tables {
		tables = append(tables, tableJSON{t, st.Facts.TableState(t), t.Copied(), st.TablesSaved})
	}
	for _, v := range st.Verified {
		verified = append(verified, verifiedJSON{v, v.String()})
	}
	return st.Facts, tables, verified
}

// readNATS returns the state of NATS and the streams, without a level. It puts errors into f.NATSErr and f.StreamErrs.
func (s *Server) readNATS(ctx context.Context, f *condition.Facts) natsJSON {
	out := natsJSON{Streams: []streamJSON{}}
	conn, err := s.nats.answering(ctx)
	if err != nil {
		f.NATSErr, out.Text = err, screen.Cause(err.Error())
		return out
	}
	out.Up, out.Text = true, "nats-server "+conn.ServerVersion()
	for _, c := range s.config.Streams {
		st := streamJSON{Name: c.Name}
		info, err := natsfault.ReadStream(ctx, conn.JetStream(), c.Name)
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			f.StreamErrs = append(f.StreamErrs, &publish.LostError{Stream: c.Name, Reason: "the stream does not exist"})
		case err != nil:
			f.StreamErrs = append(f.StreamErrs, fmt.Errorf("read stream %s: %w", c.Name, err))
		default:
			st.Messages, st.Bytes = &info.State.Msgs, &info.State.Bytes
		}
		out.Streams = append(out.Streams, st)
	}
	return out
}

// postgresPart returns the state of PostgreSQL, without a level. It keeps the server's version in t, and connects to read it only at first and
// after an outage.
func postgresPart(ctx context.Context, src *source.Source, f *condition.Facts, t *tail) partJSON {
	if f.PostgresErr != nil {
		t.postgres = ""
		return partJSON{Text: screen.Cause(f.PostgresErr.Error())}
	}
	if t.postgres == "" {
		if sql, err := src.ConnectSQL(ctx, "console"); err == nil {
			t.postgres, _, _ = strings.Cut(sql.PgConn().ParameterStatus("server_version"), " ") // the name of a distribution may follow
			source.CloseSQL(ctx, sql)
		}
	}
	text := "PostgreSQL " + t.postgres
	if r := f.Slot; r != nil {
		state := "inactive"
		switch {
		case !r.Exists:
			state = "does not exist"
		case r.Level == slotmonitor.Lost:
			state = "lost"
		case r.Active:
			state = "active"
		}
		text += ", slot " + r.Slot + " " + state
	}
	return partJSON{Up: true, Text: text}
}

// bridgePart returns the state of the bridge, without a level. It points into f.Bridge. What the bridge does not know stays nil.
func bridgePart(f *condition.Facts, address string) bridgeJSON {
	b := f.Bridge
	if b == nil {
		text := "no answer at " + address
		if f.OtherBridge {
			text = f.BridgeUnknown
		}
		return bridgeJSON{partJSON: partJSON{Text: text}}
	}
	part := bridgeJSON{partJSON: partJSON{Up: true, Text: b.RoleText()}, Role: &b.Role}
	if b.Role == string(health.RoleActive) {
		part.InFlight, part.Rate = &b.Rows, &b.Rate
	}
	if f.ParkedUnknown == "" {
		part.Parked, part.Waiting = &b.Parked, &b.Waiting
	}
	return part
}
