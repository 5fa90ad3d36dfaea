package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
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
}

type tableJSON struct {
	changes.Status
	Copied string `json:"copied"`
	Saved  bool   `json:"from_checkpoint"`
}

type partJSON struct {
	Up   bool   `json:"up"`
	Text string `json:"text"`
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
}

type backlogJSON struct {
	Rows   slotmonitor.Number `json:"rows"`
	More   bool               `json:"more"`
	Oldest slotmonitor.Number `json:"oldest_s"`

	NotDue     int  `json:"not_due,omitempty"`
	MoreNotDue bool `json:"more_not_due,omitempty"`
}

// facts is what was found out about all parts. The verdict follows from it.
type facts struct {
	bridge      *slotmonitor.Bridge // nil if none answers
	bridgeErr   string
	slot        *slotmonitor.Report // nil with a polling source, and if PostgreSQL cannot be read
	backlog     *slotmonitor.Backlog
	tables      []tableJSON
	unsent      []slotmonitor.Unsent
	postgresErr error
	natsErr     error
	streamErrs  []error
}

// statusTimeout is how long it may take to read the status of all parts.
const statusTimeout = 8 * time.Second

// status reads the state of all parts.
func (s *Server) status(ctx context.Context, t *tail) *statusJSON {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var (
		f    facts
		out  statusJSON
		both sync.WaitGroup
	)
	both.Go(func() { out.NATS = s.readNATS(ctx, &f) })
	both.Go(func() { s.readSource(ctx, &f) })
	both.Wait()
	out.At, out.Latency = time.Now().UTC(), t.percentiles(time.Now())
	out.Postgres, out.Bridge = s.postgresPart(ctx, &f, t), bridgePart(&f)
	if b := f.backlog; b != nil {
		out.Backlog = &backlogJSON{b.Rows, b.More, b.Age, b.NotDue, b.MoreNotDue}
	}
	if r := f.slot; r != nil && r.Exists {
		out.WAL = &walJSON{Retained: r.Retained, Limit: r.Limit, LimitFrom: r.LimitFrom, Growth: r.Growth5m, ETA: r.ETA}
		if len(r.Causes) > 0 {
			out.WAL.Cause = r.Causes[0].Text
		}
	}
	out.Verdict, out.Tables = s.judge(&f), f.tables
	return &out
}

// readSource reads the state of the bridge and of PostgreSQL.
func (s *Server) readSource(ctx context.Context, f *facts) {
	if s.config.Polls() {
		st := status.ReadPolled(ctx, s.src, s.Options.Bridge)
		f.bridge, f.bridgeErr, f.backlog, f.postgresErr = st.Bridge, st.BridgeUnknown, st.Backlog, st.Err
		f.unsent = st.Unsent
		return
	}
	st := status.Read(ctx, s.config, s.Options.Bridge)
	f.bridge, f.bridgeErr, f.slot, f.postgresErr = st.Bridge, st.BridgeUnknown, st.Slot, st.Err
	f.unsent = st.Unsent
	for _, t := range st.Tables {
		f.tables = append(f.tables, tableJSON{t, t.Copied(), st.TablesSaved})
	}
	if st.Slot != nil {
		f.backlog = st.Slot.Backlog
	}
}

func (s *Server) readNATS(ctx context.Context, f *facts) natsJSON {
	out := natsJSON{Streams: []streamJSON{}}
	conn, err := s.nats.answering(ctx)
	if err != nil {
		f.natsErr, out.Text = err, err.Error()
		return out
	}
	out.Up, out.Text = true, "nats-server "+conn.ServerVersion()
	for _, c := range s.config.Streams {
		st := streamJSON{Name: c.Name}
		state, err := streamState(ctx, conn, c.Name)
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			f.streamErrs = append(f.streamErrs, &publish.LostError{Stream: c.Name, Reason: "the stream does not exist"})
		case err != nil:
			f.streamErrs = append(f.streamErrs, fmt.Errorf("read stream %s: %w", c.Name, err))
		default:
			st.Messages, st.Bytes = &state.Msgs, &state.Bytes
		}
		out.Streams = append(out.Streams, st)
	}
	return out
}

func (s *Server) postgresPart(ctx context.Context, f *facts, t *tail) partJSON {
	if f.postgresErr != nil {
		t.postgres = ""
		return partJSON{Text: f.postgresErr.Error()}
	}
	if t.postgres == "" {
		if sql, err := slot.ConnectSQL(ctx, s.src.Slot, "console"); err == nil {
			t.postgres, _, _ = strings.Cut(sql.PgConn().ParameterStatus("server_version"), " ") // the name of a distribution may follow
			source.CloseSQL(ctx, sql)
		}
	}
	text := "PostgreSQL " + t.postgres
	if r := f.slot; r != nil {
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
	return partJSON{true, text}
}

func bridgePart(f *facts) bridgeJSON {
	b := f.bridge
	if b == nil {
		return bridgeJSON{partJSON: partJSON{Text: f.bridgeErr}}
	}
	text := b.Role
	if b.Holder != "" {
		text += ", " + b.Holder
	}
	if len(b.Problems) > 0 {
		text = cmp.Or(b.Problems[0].Why, text)
	}
	return bridgeJSON{partJSON{true, text}, &b.Role, &b.Rows, &b.Rate, &b.Parked, &b.Waiting}
}
