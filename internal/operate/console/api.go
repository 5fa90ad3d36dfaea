package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"mime"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

const (
	// maxArea and maxRowsRequest are the bytes of a request's body. An area may have many vertices, and a page names at most maxRows rows.
	maxArea        = 4 << 20
	maxRowsRequest = 16 << 10
	requestTimeout = time.Minute
	// maxAnswering is how many requests of one kind are answered at a time. Each may hold several copies of a message.
	maxAnswering = 4
)

// inTurns answers at most so many requests at a time, each within requestTimeout. The others wait with their body unread.
func inTurns(places int, answer func(*http.Request) (any, error)) http.HandlerFunc {
	taken := make(chan struct{}, places)
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		connection := http.NewResponseController(w)
		_ = connection.SetReadDeadline(time.Time{}) // it fails only if the client has gone

		var err error
		select {
		case taken <- struct{}{}:
			defer func() { <-taken }()
		case <-ctx.Done():
			err = fmt.Errorf("wait for earlier requests: %w", ctx.Err())
		}
		if r.ContentLength != 0 {
			_ = connection.SetReadDeadline(time.Now().Add(arrivalTimeout))
		}
		respond(w, r.WithContext(ctx), func(r *http.Request) (any, error) {
			if err != nil {
				return nil, err
			}
			return answer(r)
		})
	}
}

// respond answers a request with JSON.
func respond(w http.ResponseWriter, r *http.Request, answer func(*http.Request) (any, error)) {
	if r.Method == http.MethodPost {
		if kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || kind != "application/json" {
			http.Error(w, "the request must have Content-Type application/json", http.StatusUnsupportedMediaType)
			return
		}
	}
	value, err := answer(r)
	code := http.StatusOK
	if err != nil {
		code = statusOf(err)
		value = map[string]string{"error": err.Error(), "hint": cmp.Or(exitcode.Hint(err), publish.Explain(err), slot.Explain(err))}
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(value) // the client has gone
}

// refusal is an error of a request, with its HTTP status.
type refusal struct {
	code int
	text string
}

func (r *refusal) Error() string { return r.text }

func refuse(code int, format string, args ...any) error {
	return &refusal{code, fmt.Sprintf(format, args...)}
}

func statusOf(err error) int {
	var refused *refusal
	switch {
	case errors.As(err, &refused):
		return refused.code
	case exitcode.Code(err) == exitcode.Usage:
		return http.StatusBadRequest
	case errors.Is(err, context.DeadlineExceeded):
		return http.StatusGatewayTimeout
	}
	return http.StatusBadGateway
}

// readJSON reads a body of at most limit bytes.
func readJSON(r *http.Request, limit int64, to any) error {
	err := json.NewDecoder(http.MaxBytesReader(nil, r.Body, limit)).Decode(to)
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return refuse(http.StatusRequestEntityTooLarge, "read request: it is larger than %d KiB", limit>>10)
	}
	if err != nil {
		return refuse(http.StatusBadRequest, "read request: %v", err)
	}
	return nil
}

type eventJSON struct {
	Event      *Event          `json:"event"`
	Headers    [][2]string     `json:"headers"`
	Body       *string         `json:"body"`
	Truncated  bool            `json:"truncated"`
	Geometry   json.RawMessage `json:"geometry"`
	Properties [][2]string     `json:"properties,omitempty"`
}

// maxBody is how many bytes of a body are shown.
const maxBody = 256 << 10

// event returns one event with its headers and body.
func (s *Server) event(r *http.Request) (any, error) {
	name := r.FormValue("stream")
	seq, err := strconv.ParseUint(r.FormValue("seq"), 10, 64)
	if err != nil || !slices.ContainsFunc(s.config.Streams, func(c config.Stream) bool { return c.Name == name }) {
		return nil, refuse(http.StatusBadRequest, "read event %s of stream %q: not a sequence of a configured stream", r.FormValue("seq"), name)
	}

	conn, err := s.nats.answering(r.Context())
	if err != nil {
		return nil, err
	}
	m, err := conn.Message(r.Context(), name, seq)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return nil, refuse(http.StatusNotFound, "read event %d of stream %s: the stream does not have it any more", seq, name)
	}

	out := &eventJSON{Event: s.eventOf(m), Headers: headers(m)}
	if out.Event == nil {
		return nil, refuse(http.StatusNotFound, "read event %d of stream %s: it is not an event of source %s", seq, name, s.config.Source.Name)
	}
	if s.NoPayloads {
		return out, nil
	}

	var body struct {
		Geometry   json.RawMessage
		Properties map[string]json.RawMessage
	}
	if o := s.src.Outbox(out.Event.ID[:strings.IndexByte(out.Event.ID, ':')]); hasFeatures(o) && json.Unmarshal(m.Data, &body) == nil {
		out.Geometry, out.Properties = body.Geometry, properties(body.Properties)
	}
	out.Truncated = len(m.Data) > maxBody
	text := strings.ToValidUTF8(string(m.Data[:min(len(m.Data), maxBody)]), "\uFFFD")
	out.Body = &text
	return out, nil
}

// properties returns names and values as text, because a browser would round long numbers. Values have at most 500 characters.
func properties(values map[string]json.RawMessage) (all [][2]string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		text := string(values[name])
		_ = json.Unmarshal(values[name], &text) // only a string is decoded
		all = append(all, [2]string{name, short.Text(text, 500)})
	}
	return all
}

// headers returns the headers of a message by name. A stored message does not keep their order.
func headers(m *publish.Message) [][2]string {
	all := [][2]string{}
	for name, values := range m.Header {
		for _, v := range values {
			all = append(all, [2]string{name, v})
		}
	}
	slices.SortFunc(all, func(a, b [2]string) int { return cmp.Compare(a[0], b[0]) })
	return all
}

// explain returns what happened to an outbox row.
func (s *Server) explain(r *http.Request) (any, error) {
	x, err := explain.Row(r.Context(), s.src, r.FormValue("id"), s.Inboxes...)
	if err != nil {
		return nil, err
	}
	for i := range x.Consumers {
		s.hideErrors(&x.Consumers[i].Error, x.Consumers[i].Wait)
	}
	out := render.Explained(x)
	out.Message = nil // the page loads it when it is opened
	return out, nil
}

// aggregate returns what happened to the events of an aggregate.
func (s *Server) aggregate(r *http.Request) (any, error) {
	h, err := explain.Aggregate(r.Context(), s.src, r.FormValue("name"), explain.DefaultBounds(), s.Inboxes...)
	if err != nil {
		return nil, err
	}
	for _, e := range h.Events {
		for i := range e.Consumers {
			s.hideErrors(&e.Consumers[i].Error, e.Consumers[i].Wait)
		}
	}
	return render.Traced(h), nil
}

// rows returns the parked rows in all states.
func (s *Server) rows(ctx context.Context) (*publish.Conn, []*parking.Row, error) {
	conn, err := s.nats.answering(ctx)
	if err != nil {
		return nil, nil, err
	}
	rows, err := parking.List(ctx, conn, s.config.Source.Name)
	return conn, rows, err
}

// maxRows is how many parked rows are listed.
const maxRows = 500

// parked lists the unresolved rows that match a search.
func (s *Server) parked(r *http.Request) (any, error) {
	_, rows, err := s.rows(r.Context())
	if err != nil {
		return nil, err
	}
	count := map[parking.State]int{}
	search := strings.ToLower(strings.TrimSpace(r.FormValue("search")))
	var found []*parking.Row
	for _, row := range rows {
		if count[row.State]++; !row.State.Unresolved() {
			continue
		}
		if matches(row, search) {
			found = append(found, row)
		}
	}
	found, total := found[:min(len(found), maxRows)], len(found)
	shown := render.Rows(found)
	for i, row := range found {
		shown[i].Reason = parking.Readable(row.Short(row.Reason))
	}
	return map[string]any{
		"rows": shown, "total": total, "parked": count[parking.Parked], "waiting": count[parking.Waiting],
	}, nil
}

// matches reports whether a column of a row contains a text, which is in lower case. A text of the form type/id must be the whole
// aggregate, so that order/2 does not find order/265.
func matches(row *parking.Row, search string) bool {
	aggregate := strings.ToLower(row.AggregateType + "/" + row.AggregateID)
	columns := []string{row.Table + ":" + row.ID, row.EventType, parking.Readable(row.Reason), string(row.State), fmt.Sprint(row.Queue)}
	if kind, id, _ := strings.Cut(search, "/"); kind == "" || id == "" {
		columns = append(columns, aggregate)
	}
	return aggregate == search || strings.Contains(strings.ToLower(strings.Join(columns, "\n")), search)
}

// maxValue is how many characters of a parked value are shown.
const maxValue = 2000

type parkedRowJSON struct {
	*render.RowContent
	Truncated bool `json:"truncated"` // a value has more than maxValue characters
}

// parkedRow returns a parked row with its values.
func (s *Server) parkedRow(r *http.Request) (any, error) {
	conn, rows, err := s.rows(r.Context())
	if err != nil {
		return nil, err
	}
	row, err := parking.Find(rows, r.PathValue("id"))
	if err != nil {
		return nil, refuse(http.StatusBadRequest, "%v", err)
	}
	first := uint64(0)
	if row != nil {
		first = parking.Blocker(rows, row)
		row, err = parking.Load(r.Context(), conn, s.config.Source.Name, row.Name)
	}
	if err != nil {
		return nil, err
	}
	if row == nil {
		return nil, refuse(http.StatusNotFound, "read parked row %s: not found", r.PathValue("id"))
	}
	out := parkedRowJSON{RowContent: render.Content(row, first)}
	out.Reason = parking.Readable(row.Short(row.Reason))
	cut := func(text *string) {
		shown := short.Text(*text, maxValue)
		out.Truncated = out.Truncated || shown != *text
		*text = shown
	}
	for i := range out.Columns {
		switch column := &out.Columns[i]; {
		case s.NoPayloads:
			column.Value, column.Base64 = nil, ""
		case column.Value != nil:
			cut(column.Value)
		default:
			cut(&column.Base64)
		}
	}
	return out, nil
}

// answerTimeout is how long to wait for the bridge to retry or discard rows.
const answerTimeout = 10 * time.Second

// resolve asks the bridge to retry or to discard parked rows. An id that is not in the bucket is listed as refused, unless no id is: that is an
// error. If no bridge answers in time, done is 0, and the request stays stored for the next one.
func (s *Server) resolve(r *http.Request) (any, error) {
	if s.ReadOnly {
		return nil, refuse(http.StatusForbidden, "the console is read-only: it was started with --read-only")
	}
	var q struct {
		Action parking.Action
		IDs    []uint64
	}
	if err := readJSON(r, maxRowsRequest, &q); err != nil {
		return nil, err
	}
	if q.Action != parking.Retry && q.Action != parking.Discard {
		return nil, refuse(http.StatusBadRequest, "action %q is neither retry nor discard", q.Action)
	}

	conn, rows, err := s.rows(r.Context())
	if err != nil {
		return nil, err
	}
	chosen := slices.DeleteFunc(rows, func(row *parking.Row) bool { return !slices.Contains(q.IDs, row.Queue) })
	if len(chosen) == 0 {
		return nil, refuse(http.StatusNotFound, "%s parked rows: no such row is parked", q.Action)
	}

	outcome, err := parking.Resolve(r.Context(), conn, s.config.Source.Name, q.Action, chosen, answerTimeout)
	if err != nil {
		return nil, err
	}
	done := 0
	if outcome.Answered {
		done = len(chosen) - len(outcome.Refused)
	}
	for _, id := range q.IDs {
		if !slices.ContainsFunc(chosen, func(row *parking.Row) bool { return row.Queue == id }) {
			outcome.Refused[id] = "no such row is parked"
		}
	}
	return map[string]any{"answered": outcome.Answered, "done": done, "refused": outcome.Refused}, nil
}

// checks runs the checks of tidegate doctor. They limit their own waits, and with many outboxes they take longer than other requests may.
func (s *Server) checks(w http.ResponseWriter, r *http.Request) {
	respond(w, r, func(r *http.Request) (any, error) {
		connection := http.NewResponseController(w)
		_ = connection.SetWriteDeadline(time.Time{}) // it fails only if the client has gone
		findings, err := doctor.Run(r.Context(), s.config, doctor.Options{})
		_ = connection.SetWriteDeadline(time.Now().Add(writeTimeout))
		return map[string]any{"findings": findings}, err
	})
}

// area returns the subject filters that follow an area. Without the name of an outbox, it takes the first of kind feature.
func (s *Server) area(r *http.Request) (any, error) {
	var q struct {
		Geometry json.RawMessage
		Outbox   string
	}
	if err := readJSON(r, maxArea, &q); err != nil {
		return nil, err
	}
	for _, o := range s.config.Routed() {
		if o.Kind != "feature" || q.Outbox != "" && q.Outbox != o.Table {
			continue
		}
		a, err := area.GeoJSON(q.Geometry)
		if err != nil {
			return nil, refuse(http.StatusBadRequest, "%v", err)
		}
		cover, err := a.Cover(source.AreaOptions(&o))
		if err != nil {
			return nil, refuse(http.StatusBadRequest, "%v", err)
		}
		return map[string]any{"filters": cover.Filters, "resolution": cover.Resolution, "margin_metres": math.Ceil(cover.Margin)}, nil
	}
	return nil, refuse(http.StatusBadRequest, "the configuration has no outbox %s of kind feature", q.Outbox)
}
