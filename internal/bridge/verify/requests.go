package verify

import (
	"context"
	"iter"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// Published is the progress of publishing.
type Published struct {
	Rows    int64             // published so far
	Given   int64             // requested so far, including the rows of the open request
	Total   int64             // to publish; 0 if that is not known
	Refused map[string]string // why rows cannot be published, by "schema.table:id"

	// Parked counts the selected rows that a redelivery has left out, because they are parked, waiting or discarded.
	Parked int64
}

// wanted is a row to publish.
type wanted struct{ table, key string }

// maxRequestRows is the number of rows in a request, if their keys fit into a message. An open request outlives a command that fails: the next
// bridge publishes its rows, even after tidegate accept.
const maxRequestRows = 10_000

// refusalSize is the least room, in bytes, that a row needs in the answer to a request if it is refused.
const refusalSize = len(`"10000":"refused",`)

// job publishes rows through a series of requests to the bridge. One request is open at a time.
type job struct {
	*publisher
	request     parking.Request // what all requests have in common
	rate        float64         // rows a second at most; 0 is unlimited
	onPublished func(Published) // may be nil
	// compared holds, by table, where its stream ended at the comparison. It is nil for a redelivery.
	compared map[string]*parking.StreamEnd

	began time.Time
	done  Published
}

// publish publishes rows in their order, and waits until they are stored or refused. After an error, j.done still shows the progress.
func (j *job) publish(ctx context.Context, rows iter.Seq2[wanted, error]) (err error) {
	defer func() { err = errorpolicy.ToExit(err) }()
	j.done.Refused = map[string]string{}

	// The bridge first publishes what the slot holds up to this position.
	var after decoder.LSN
	if !j.verifier.Source.Polls() {
		if after, err = outboxsql.InsertLSN(ctx, j.conn); err != nil {
			return err
		}
	}
	j.request.Action = parking.Publish
	j.request.After = after.String()
	j.began = time.Now()

	var next batch
	for row, err := range rows {
		if err != nil {
			return err
		}
		if !j.fits(row, next) {
			if err := j.send(ctx, next, true); err != nil {
				return err
			}
			next = batch{}
		}
		next.add(row)
	}
	if len(next.keys) == 0 {
		return nil
	}

	if err := j.send(ctx, next, false); err != nil {
		return err
	}
	return j.awaitRequest(ctx)
}

// batch holds the rows of one request.
type batch struct {
	table string
	keys  []string
	size  int // in bytes, roughly
}

func (b *batch) add(row wanted) {
	b.table = row.table
	b.keys = append(b.keys, row.key)
	b.size += max(len(row.key), refusalSize)
}

// fits reports whether a row can be added to a batch.
func (j *job) fits(row wanted, b batch) bool {
	if len(b.keys) == 0 {
		return true
	}
	most := maxRequestRows
	if j.rate > 0 { // a request holds the rows of one second
		most = max(1, min(most, int(j.rate)))
	}
	hasRoom := len(b.keys) < most && b.size <= j.verifier.conn.MaxEntry()/2
	return hasRoom && row.table == b.table
}

// send waits for the open request, and writes the next. It does not wait for that one, so more keys are read while the bridge publishes.
// more tells other commands that a further request follows.
func (j *job) send(ctx context.Context, b batch, more bool) error {
	if err := j.awaitRequest(ctx); err != nil {
		return err
	}
	if err := retry.AtRate(ctx, j.began, j.done.Given, j.rate); err != nil {
		return err
	}

	r := j.request
	r.Table = b.table
	r.Keys = b.keys
	r.More = more
	r.Compared = j.compared[b.table]
	if err := j.last.Next(ctx, r); err != nil {
		return busyError(err)
	}
	j.done.Given += int64(len(b.keys))
	return nil
}

// awaitRequest waits until the bridge has finished the job's open request, and adds the result to j.done. Call it once for each request.
func (j *job) awaitRequest(ctx context.Context) error {
	if j.done.Given == 0 { // j.last is not a request of this job
		return nil
	}

	// The bridge's answer counts only the rows of its own request, and Finished includes the refused ones. For example, earlier requests
	// have published 9,998 rows, and this one has finished 500, of which 3 are refused. Then 10,495 rows are published.
	requestedBefore := j.done.Given - int64(len(j.last.Keys))
	publishedBefore := requestedBefore - int64(len(j.done.Refused))
	report := func() {
		published := j.last.Finished - len(j.last.Refused)
		j.done.Rows = publishedBefore + int64(published)
		if j.onPublished != nil {
			j.onPublished(j.done)
		}
	}
	if err := j.finishLast(ctx, report); err != nil {
		return err
	}
	report()

	for i, why := range j.last.Refused {
		j.done.Refused[j.last.Table+":"+event.KeyID(j.last.Keys[i])] = why
	}
	return nil
}

// RequestCopies asks for a copy of each published table. The bridge begins them when it runs.
func (v *Verifier) RequestCopies(ctx context.Context) error {
	if err := v.dialNATS(ctx); err != nil {
		return err
	}
	for _, name := range v.Source.TableNames() {
		if _, err := parking.AskCopy(ctx, v.conn, v.sourceName(), name, nil); err != nil {
			return errorpolicy.FromNATS(err)
		}
	}
	return nil
}
