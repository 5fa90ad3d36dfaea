package parking

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nuid"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/text/exactjson"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Action is what a command asks the bridge to do.
type Action string

// The actions.
const (
	Retry   Action = "retry"   // publish parked rows, and the rows that wait behind them
	Discard Action = "discard" // never publish parked rows
	Forget  Action = "forget"  // remove discarded rows from the bucket
	Publish Action = "publish" // publish rows of a table again, or for the first time
	Copy    Action = "copy"    // begin to copy the existing rows of a published table
)

// Request is an entry that a command writes. Only commands write requests and only the bridge writes answers, so neither
// overwrites the other. Both survive restarts.
type Request struct {
	Action Action `json:"action"`
	// Rows are the rows to retry, discard or forget. A row that has changed since the command read it is refused.
	Rows []Ref `json:"rows,omitempty"`

	// For Publish: the rows of Table with these keys (event.AppendKey), in this order. The bridge waits until its saved
	// checkpoint has reached After.
	Table string   `json:"table,omitempty"`
	Keys  []string `json:"keys,omitempty"`
	// After is an LSN.
	After string `json:"after,omitempty"`
	// Late is the value of the header Tidegate-Late.
	Late string `json:"late,omitempty"`
	// Run names a deliberate redelivery.
	Run string `json:"run,omitempty"`
	// More is set if the command has more rows to publish. No other command may begin before them.
	More bool `json:"more,omitempty"`
	// Compared is where the stream ended when a repair found the rows missing. It is nil in a request of 0.10.0 or earlier.
	Compared *StreamEnd `json:"compared,omitempty"`

	// For Copy: Table, Run, and optionally west, south, east and north. A refusal has index 0.
	Box []float64 `json:"bbox,omitempty"`
}

// StreamEnd identifies the last message of a stream. Seq is 0 if the stream was empty.
type StreamEnd struct {
	Seq uint64 `json:"seq"`
	// StoredAt tells the message from one that got the same sequence after the stream was recreated or restored.
	StoredAt time.Time `json:"stored_at"`
}

// EndOf returns the end of a stream in a state.
func EndOf(s publish.State) *StreamEnd {
	if s.Messages == 0 {
		return &StreamEnd{StoredAt: s.LastAt}
	}
	return &StreamEnd{Seq: s.Last, StoredAt: s.LastAt}
}

// IsRepair reports whether r asks for rows that the stream lacked. Unlike a redelivery, it must not store a row twice.
func (r *Request) IsRepair() bool { return r.Action == Publish && r.Run == "" }

// Follows reports whether r has further rows of the table and the comparison of an earlier request.
func (r *Request) Follows(earlier *Request) bool {
	if !earlier.More || r.Table != earlier.Table {
		return false
	}
	return r.Compared.Equal(earlier.Compared)
}

// Equal reports whether two ends are the same message. Either may be nil.
func (e *StreamEnd) Equal(other *StreamEnd) bool {
	if e == nil || other == nil {
		return e == other
	}
	return e.Seq == other.Seq && e.StoredAt.Equal(other.StoredAt)
}

// Answer is the progress of the bridge with a request. Its key contains the revision of the request.
type Answer struct {
	// Finished is the number of rows that have a result, counted from the first of the request.
	Finished int `json:"finished,omitempty"`
	// Refused holds why rows were refused, by their index in Rows or Keys.
	Refused map[int]string `json:"refused,omitempty"`
	Done    bool           `json:"done,omitempty"`
	// From is set by a polling source while it publishes the next rows: their messages are stored from this stream sequence on.
	From uint64 `json:"from,omitempty"`
}

// Ref identifies a row at the revision at which it was read.
type Ref struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision"`
}

// Ref returns a reference to the row at its current revision.
func (r *Row) Ref() Ref { return Ref{Name: r.Name, Revision: r.Revision} }

// IsAsSeen reports whether the row is as an operator saw it at ref.
func (r *Row) IsAsSeen(ref Ref) bool {
	if r.Revision == ref.Revision {
		return true
	}
	// A new mapping, or a retry that finds another aggregate, rewrites the entry. It is still the row that the operator has meant.
	return r.Remapped != 0 && r.Remapped <= ref.Revision && ref.Revision < r.Revision
}

// Requests returns the pattern of the keys of a source's requests.
func Requests(source string) string { return requestKey + source + ".*" }

// PublishingKey returns the key of a source's request to publish rows. There is only one at a time.
func PublishingKey(source string) string { return requestKey + source + ".publish" }

// AnswerKey returns the key of the answer to the request with a revision.
func AnswerKey(source string, revision uint64) string {
	return fmt.Sprintf("%s%s.%d", answerKey, source, revision)
}

// RequestOf returns the revision of the request to which the answer with a key belongs. ok is false if the key is not an answer's.
func RequestOf(source, key string) (revision uint64, ok bool) {
	revision, err := strconv.ParseUint(strings.TrimPrefix(key, answerKey+source+"."), 10, 64)
	return revision, err == nil
}

// Answers returns the pattern of the keys of a source's answers.
func Answers(source string) string { return answerKey + source + ".*" }

// ReadRequest returns the request in an entry.
func ReadRequest(e *publish.Message) (*Request, error) {
	record := kvrecord.Record[Request]{
		Key: e.Key(), Holds: "the request of a command", Step: "delete it, and then repeat the command: " + kvrecord.DeleteCommand(e.Key()),
	}
	r, _, err := record.Decode(e)
	if err != nil {
		return nil, err
	}
	if !r.isUnderstood() {
		return nil, Newer(e.Key(), fmt.Sprintf("action %q", r.Action))
	}
	return &r, nil
}

// isUnderstood reports whether this program knows the request's action in this form.
func (r *Request) isUnderstood() bool {
	switch r.Action {
	case Retry, Discard, Forget, Publish:
		return true
	case Copy:
		return r.Run != "" && (r.Box == nil || len(r.Box) == 4)
	default:
		return false
	}
}

// ReadAnswer returns the answer to the request with a revision, and the answer's own revision, which is 0 if there is none yet.
// A revived request (see Settled) is Done, although its answer was removed.
func ReadAnswer(ctx context.Context, c *publish.Conn, source string, request uint64) (a Answer, revision uint64, err error) {
	if a, revision, err = storedAnswer(ctx, c, source, request); err != nil || a.Done {
		return a, revision, err
	}
	settled, err := ReadSettled(ctx, c, source)
	a.Done = err == nil && settled.Covers(request)
	return a, revision, err
}

// storedAnswer is ReadAnswer without the test for a revived request. A deleted answer counts as none.
func storedAnswer(ctx context.Context, c *publish.Conn, source string, request uint64) (a Answer, revision uint64, err error) {
	key := AnswerKey(source, request)
	e, err := c.Get(ctx, key)
	if !kvrecord.Exists(e) {
		return a, 0, err
	}
	record := kvrecord.Record[Answer]{
		Key: key, Holds: "the record of how far the request of a command was carried out", MayBeBlank: true,
		Step: "do not delete it. End the request, and then repeat the command if rows are left: " + kvrecord.PutCommand(key, `{"done":true}`),
	}
	a, version, err := record.Decode(e)
	return a, version.Revision, err
}

// shortenRefusals makes the answer fit into a message. A request to publish can have more Keys than RowsOfRequest.
func (a *Answer) shortenRefusals() {
	for i, why := range a.Refused {
		a.Refused[i] = short(why)
		if len(a.Refused) > RowsOfRequest && i >= RowsOfRequest {
			a.Refused[i] = "refused"
		}
	}
}

// Fill turns m into the message that writes the answer to a subject. It shortens the texts in a.Refused.
func (a *Answer) Fill(m *event.Message, source, subject string) {
	a.shortenRefusals()
	m.Reset()
	m.Subject, m.Body = subject, encode(a)
	m.Headers = append(m.Headers, event.Header{Name: event.HeaderMsgID})
	m.SetID(WriteID(source))
	if a.Done {
		m.Headers = append(m.Headers, event.Header{Name: headerState, Value: answered})
	}
}

func encode(v any) []byte {
	data, err := exactjson.Marshal(v)
	if err != nil {
		panic("parking: " + err.Error()) // JSON holds all of these types
	}
	return data
}

// answered is the value of the header headerState in an answer that is Done.
const answered = "answered"

// IsDone reports whether an entry is the last answer to its request. It needs only the headers.
func IsDone(e *publish.Message) bool { return e.Header.Get(headerState) == answered }

// Asked is a request that a command has written, with the last answer that it has read.
type Asked struct {
	Request
	Answer
	conn        *publish.Conn
	source, key string
	// revision is that of the request in the bucket, and answer that of the answer.
	revision, answer uint64
}

// RowsOfRequest is the most rows that one request may name. The request has to fit into a message, and so does an answer that
// refuses every row.
const RowsOfRequest = 1000

// Ask writes requests to retry, discard or forget rows, with up to RowsOfRequest rows in each.
// It does not wait for answers. After an error, the requests that were written stay, and the bridge carries them out.
func Ask(ctx context.Context, c *publish.Conn, source string, action Action, rows []Ref) ([]*Asked, error) {
	var requests []*Asked
	for part := range slices.Chunk(rows, RowsOfRequest) {
		a := &Asked{conn: c, source: source, key: requestKey + source + "." + nuid.Next()}
		if err := a.write(ctx, Request{Action: action, Rows: part}); err != nil {
			return nil, err
		}
		requests = append(requests, a)
	}
	return requests, nil
}

// AskCopy writes a request to copy a table, or the rows in a box. The bridge answers once the copy has begun.
func AskCopy(ctx context.Context, c *publish.Conn, source, table string, box []float64) (*Asked, error) {
	run := nuid.Next()
	a := &Asked{conn: c, source: source, key: requestKey + source + "." + run}
	return a, a.write(ctx, Request{Action: Copy, Table: table, Run: run, Box: box})
}

// Withdraw empties the request. A bridge that has read it already still carries it out.
func (a *Asked) Withdraw(ctx context.Context) error {
	_, err := a.conn.Put(ctx, a.key, nil, a.revision)
	return err
}

// Publishing returns the source's last request to publish rows, finished or not. If there is none it returns an empty one that is
// Done.
func Publishing(ctx context.Context, c *publish.Conn, source string) (*Asked, error) {
	a := &Asked{Answer: Answer{Done: true}, conn: c, source: source, key: PublishingKey(source)}
	e, err := c.Get(ctx, a.key)
	if err != nil || e == nil {
		return a, err
	}
	a.revision = e.Seq
	if len(e.Data) == 0 {
		return a, nil
	}
	r, err := ReadRequest(e)
	if err != nil {
		return nil, err
	}
	a.Request = *r
	a.Answer, a.answer, err = ReadAnswer(ctx, c, source, a.revision)
	return a, err
}

// leftAfter is how long a command may take to write its next request.
const leftAfter = 10 * time.Second

// WaitForNext waits while the command that wrote a finished request may have more rows to publish. It returns nil if there are no
// more, or if the command writes nothing for leftAfter, because it was killed. It returns ErrBusy if the command writes another
// request.
func (a *Asked) WaitForNext(ctx context.Context) error {
	ticker := time.NewTicker(askEvery)
	defer ticker.Stop()
	for began := time.Now(); a.More && time.Since(began) < leftAfter; {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
		if e, err := a.conn.Get(ctx, a.key); err != nil {
			return err
		} else if e != nil && e.Seq != a.revision {
			return ErrBusy
		}
	}
	return nil
}

// Next replaces a finished request by the next one. It returns ErrBusy if another command was faster.
func (a *Asked) Next(ctx context.Context, r Request) error { return a.write(ctx, r) }

// ErrBusy means that another command is publishing rows of the source.
var ErrBusy = errors.New("another verify --repair or replay of this source is running")

// write stores r over the revision that a knows, and forgets the last answer. It returns ErrBusy if the key has another revision.
func (a *Asked) write(ctx context.Context, r Request) error {
	revision, err := a.conn.Put(ctx, a.key, encode(r), a.revision)
	if errors.Is(err, publish.ErrChanged) {
		return ErrBusy
	}
	if err == nil {
		a.Request, a.revision = r, revision
		a.Answer, a.answer = Answer{}, 0
	}
	return err
}

// askEvery is the interval at which a command looks for the answer.
const askEvery = 100 * time.Millisecond

// Wait returns when the bridge has finished the request, or when ctx ends. progress is called for each answer; it may be nil.
// It keeps a.Answer up to date. It also ends at the first error of NATS, and with errGone if the request disappears before any answer. It never
// withdraws the request.
func (a *Asked) Wait(ctx context.Context, progress func()) error {
	for began := time.Now(); ; {
		answer, revision, err := storedAnswer(ctx, a.conn, a.source, a.revision)
		if err != nil {
			return err
		}
		if revision > a.answer {
			a.Answer, a.answer = answer, revision
			if progress != nil {
				progress()
			}
		}
		if a.Done {
			return nil
		}

		if a.answer == 0 && time.Since(began) > 5*askEvery { // the request may be large, so it is not read while an answer is likely
			e, err := a.conn.Get(ctx, a.key)
			if err != nil {
				return err
			}
			if e == nil {
				return fmt.Errorf("wait for request %s: %w", a.key, errGone)
			}
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(min(askEvery, 5*time.Millisecond+time.Since(began)/50)): // the next request of a repair waits for this one
		}
	}
}

var errGone = errors.New("it was removed before the bridge answered it")
