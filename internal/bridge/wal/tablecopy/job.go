package tablecopy

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

const (
	// Events from the slot pass the chunks that are on their way, unless they concern one of their rows. A chunk's rows grow while they
	// fit into chunkBytes, and while NATS stores them within chunkTime. Below steadyRows the distance would be mistaken for slowness.
	firstChunkRows, steadyRows, chunkRows = 16, 512, 3072
	smallChunkBytes, chunkBytes           = 1 << 20, 3 << 20
	chunkTime                             = 200 * time.Millisecond

	// longestTurn ends a turn, so that a table whose stream is full does not stop the others.
	longestTurn = time.Second
	reportAfter = 2 * time.Second
	logEvery    = 10 * time.Second
	sqlTimeout  = 2 * time.Minute
	maxRetry    = 30 * time.Second
)

// job carries out one run, in a goroutine of its own. It implements world.
type job struct {
	*Copier
	outbox *source.Outbox
	// index is the place of the job's run in the result of runs.
	index int
	id    string
	stop  func()
	log   *slog.Logger

	window window
	// stored holds the keys of the messages that an earlier session has stored for this run. See recall.
	stored map[string]bool
	// limit is the most rows of the next chunk.
	limit int
	// endTurn ends the turn of the chunk that is not published yet. It may be called more than once.
	endTurn func()
	// inFlight holds the published batches, from the oldest that may be unfinished.
	inFlight []*batch
	// publishAt is a flushedLSN from after the present chunk was read, or 0.
	publishAt decoder.LSN

	// problem is the run's Problem as the checkpoint has it.
	problem string
	// waited is how long the job has slept since its last progress.
	waited   time.Duration
	loggedAt time.Time
	// scanned counts the rows since the last announcement.
	scanned int
}

// run tries until the copy is complete or the job is stopped. A failure is reported, and stops nothing else.
func (j *job) run(ctx context.Context, run *changes.Run) {
	defer j.closeSQL(ctx)
	defer j.setHealthProblem("")
	j.log.Info("taking a snapshot", "reason", run.Why, "rows", run.Rows)
	j.loggedAt = time.Now()

	backoff := retry.Backoff{First: time.Second, Max: maxRetry}
	for delay := backoff.First; ; delay = backoff.Next(delay) {
		err := copyRows(ctx, j, &j.window, run)
		j.endTurn()
		if err == nil {
			break
		}
		j.window.reset()
		j.publishAt = 0
		if ctx.Err() != nil {
			return
		}
		if err := j.report(ctx, "failed, and is tried again: "+err.Error()); err != nil {
			return
		}
		if err := retry.Sleep(ctx, delay); err != nil {
			return
		}
	}

	// If the job is stopped before this is saved, the next session ends the run.
	_ = j.edit(ctx, func(state *changes.CopyState, saved *changes.Run) {
		if saved.Incomplete != "" {
			j.log.Warn("snapshot is incomplete, and has no snapshot_end; tidegate snapshot repeats it", "reason", saved.Incomplete)
		}
		j.log.Info("snapshot ended: existing rows copied", "rows", run.Rows)
		if run.Keys == nil {
			state.Lacking = cmp.Or(state.Last.Incomplete, state.Lacking)
			if run.IsFull() {
				state.Lacking = ""
			}
			state.Last = changes.Run{ID: run.ID, Why: run.Why, Box: run.Box, Rows: run.Rows, Incomplete: saved.Incomplete}
		}
		*saved = changes.Run{}
	})
}

// inLoop calls do in the loop's goroutine, and waits until done is called. If the run was abandoned, Step stops the job instead. do is not
// called then, and the error is that of ctx. state is a copy: do has to save a change.
func (j *job) inLoop(ctx context.Context, do func(state changes.State, done func())) error {
	done := make(chan struct{})
	j.session.Post(ctx, func(time.Time) error {
		if state, live := j.session.TableState(j.outbox.Table.Name); live && runs(&state)[j.index].ID == j.id {
			do(state, func() { close(done) })
		}
		return nil
	})
	return await(ctx, done)
}

func await(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// edit changes the run in the checkpoint, and waits until that is saved.
func (j *job) edit(ctx context.Context, change func(*changes.CopyState, *changes.Run)) error {
	return j.inLoop(ctx, func(state changes.State, done func()) {
		change(&state.Copy, runs(&state)[j.index])
		j.save(j.outbox.Table.Name, state, done)
	})
}

// setHealthProblem shows a problem of this copy in the bridge's health. An empty one takes that back.
func (j *job) setHealthProblem(problem string) {
	j.session.Resources.Health.Degrade(health.ProblemCopy+" "+j.id, problem)
}

// report tells why the copy does not advance. The next announcement takes that back.
func (j *job) report(ctx context.Context, problem string) error {
	j.setHealthProblem("the snapshot of " + j.outbox.Table.Name + " " + problem)
	if problem == j.problem {
		return nil
	}
	j.problem = problem
	j.log.Warn("snapshot does not advance", "reason", problem)
	return j.edit(ctx, func(_ *changes.CopyState, saved *changes.Run) { saved.Problem = problem })
}

// wait sleeps for 5 ms plus half of the time waited since the last progress, at most for a second. After reportAfter it reports what for.
func (j *job) wait(ctx context.Context, what string) error {
	j.endTurn()
	if j.waited >= reportAfter {
		if err := j.report(ctx, "waits for "+what); err != nil {
			return err
		}
	}
	delay := min(5*time.Millisecond+j.waited/2, time.Second)
	j.waited += delay
	return retry.Sleep(ctx, delay)
}

// pause waits before a chunk is read again, and makes that chunk smaller.
func (j *job) pause(ctx context.Context) error {
	j.limit = max(1, j.limit/4)
	return j.wait(ctx, "a committed transaction to become visible; a synchronous standby may be down")
}

// awaitWriters returns when the transactions that are writing to the table now have ended. Each query after the first asks only for those,
// so new writers do not prolong the wait.
func (j *job) awaitWriters(ctx context.Context) error {
	var open []string
	for {
		var processes string
		err := j.withSQL(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
			open, processes, err = catalog.Writers(ctx, conn, j.window.shape.OID, open)
			return err
		})
		if err != nil || len(open) == 0 {
			return err
		}
		if err := j.wait(ctx, "open transactions that write to the table: "+processes); err != nil {
			return err
		}
	}
}

// awaitUnparked returns when the table has no parked rows, and reports whether one was discarded during the run.
func (j *job) awaitUnparked(ctx context.Context) (bool, error) {
	for {
		var parked, discarded bool
		err := j.inLoop(ctx, func(state changes.State, done func()) {
			parked = j.session.HasParked(j.outbox)
			discarded = state.Copy.Run.Incomplete != ""
			done()
		})
		if err != nil {
			return false, err
		}
		if !parked {
			return discarded, nil
		}
		if err := j.wait(ctx, "the table's parked rows to be retried or discarded: tidegate parked list"); err != nil {
			return false, err
		}
	}
}

// recall sets j.stored to the keys of the run's messages after run.From. It reads the stream once: a job that tries again knows what it has
// sent itself.
func (j *job) recall(ctx context.Context, run *changes.Run) error {
	if j.stored != nil {
		return nil
	}
	stored := map[string]bool{}
	if run.Sending != "" {
		info, err := j.outbox.Stream.Info(ctx)
		if err != nil {
			return err
		}
		for m, err := range j.outbox.Stream.Read(ctx, run.From, info.Last) {
			if err != nil {
				return err
			}
			if id, ok := m.ID(j.session.Resources.Config.Source.Name); ok && id.Run == j.id {
				stored[id.Key] = true
			}
		}
	}
	j.stored = stored
	return nil
}

// isTooFarAhead reports whether a chunk must be stored before the next is read. Turns alone do not bound the chunks in memory, because
// a turn ends after a while even if the stream is full.
func (j *job) isTooFarAhead() bool {
	if j.unstored() >= turns {
		return true
	}
	return j.unstored() > 0 && j.session.IsCrowded()
}

// read waits for a turn, opens the window, and reads the next chunk: rows after run.After, up to the key upto unless that is nil.
// It also sets the size of the following chunk. Small rows that NATS stores quickly give 16, 128, and then up to chunkRows.
func (j *job) read(ctx context.Context, run *changes.Run, upto []string) (chunk *catalog.Chunk, err error) {
	j.endTurn()
	for j.isTooFarAhead() {
		if err := await(ctx, j.inFlight[0].done); err != nil {
			return nil, err
		}
	}

	// Rows outside a box are not published, but having passed many of them is progress that is worth saving.
	passedManyRows := run.Box != nil && j.scanned > 8*chunkRows
	if passedManyRows && run.Upto == nil && j.unstored() == 0 {
		if err := j.announce(ctx, run, nil); err != nil {
			return nil, err
		}
	}

	select {
	case j.turn <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	j.endTurn = sync.OnceFunc(func() { <-j.turn })
	time.AfterFunc(longestTurn, j.endTurn)

	j.limit = min(j.limit, max(steadyRows, int(j.rowsPerChunkTime.Load())))
	bytes := int(max(smallChunkBytes, min(chunkBytes, j.session.Resources.Config.Publish.MaxInFlightBytes/16)))
	if j.session.IsCrowded() { // the chunks of many tables that wait for a full stream must leave memory for other streams
		j.limit = min(j.limit, steadyRows)
		bytes = smallChunkBytes
	}

	err = j.withSQL(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
		j.window.open()
		chunk, err = catalog.ReadChunk(ctx, conn, catalog.ChunkQuery{
			Shape: j.window.shape, After: run.After, Upto: upto, Keys: run.Keys, Box: run.Box, AssumeSRID: j.outbox.Changes.AssumeSRID,
			Rows: j.limit, Bytes: bytes, MaxRow: int(j.session.Resources.Config.Publish.MaxRow),
		})
		return err
	})
	if err != nil {
		return nil, err
	}

	j.scanned += chunk.Scanned
	switch {
	case chunk.Scanned == j.limit:
		j.limit = min(8*j.limit, chunkRows)
	case chunk.More: // fewer rows have filled the chunk
		j.limit = chunk.Scanned
	}
	return chunk, nil
}

// announce saves the run in the checkpoint before its next messages are sent, and sets run.From to the last acknowledged stream sequence.
// oldest is the run as it was before the oldest chunk in flight, or nil. Its progress is saved instead, because a restart must begin there.
func (j *job) announce(ctx context.Context, run, oldest *changes.Run) error {
	if time.Since(j.loggedAt) >= logEvery {
		j.loggedAt = time.Now()
		j.log.Info("taking a snapshot", "rows", run.Rows, "estimate", run.Estimate)
	}
	j.problem = ""
	j.waited = 0
	j.scanned = 0
	j.setHealthProblem("")

	next := *run
	lags := oldest != nil
	if lags {
		next.After = oldest.After
		next.From = oldest.From
		next.Rows = oldest.Rows
	}

	if run.Upto != nil { // a chunk follows, so the round trips to both servers overlap
		var asking sync.WaitGroup
		defer asking.Wait()
		asking.Go(func() {
			if at, err := j.flushedLSN(ctx); err == nil { // else publish tries again
				j.publishAt = at
			}
		})
	}

	var from uint64
	err := j.edit(ctx, func(_ *changes.CopyState, saved *changes.Run) {
		from = j.session.Publisher.Highest(j.outbox.Stream).Seq
		if !lags {
			next.From = from
		}
		next.Incomplete = saved.Incomplete
		next.Problem = ""
		*saved = next
	})
	if err == nil {
		run.From = from
	}
	return err
}

// unstored forgets the finished batches at the beginning of j.inFlight, and returns how many are left.
func (j *job) unstored() int {
	for len(j.inFlight) > 0 && j.inFlight[0].isDone() {
		j.inFlight = j.inFlight[1:]
	}
	return len(j.inFlight)
}

func (j *job) awaitStored(ctx context.Context) error {
	j.endTurn()
	for j.unstored() > 0 {
		if err := await(ctx, j.inFlight[0].done); err != nil {
			return err
		}
	}
	return nil
}

// flushedLSN returns an LSN after every transaction that is visible now, and lets the stream reach it.
func (j *job) flushedLSN(ctx context.Context) (at decoder.LSN, err error) {
	err = j.withSQL(ctx, func(ctx context.Context, conn *pgx.Conn) (err error) {
		if at, err = outboxsql.InsertLSN(ctx, conn); err != nil {
			return err
		}
		return outboxsql.FlushWAL(ctx, conn, at)
	})
	return at, err
}

// publish has the receiver take the window's content, once the replication stream has passed every transaction that the chunk may have seen.
// It returns false if the window has given its chunk up. For a marker it waits until that is stored, and returns false if it was postponed.
func (j *job) publish(ctx context.Context) (_ bool, err error) {
	b := &batch{job: j, taken: make(chan bool, 1), done: make(chan struct{}), endTurn: j.endTurn, at: j.publishAt}
	if b.at == 0 {
		b.at, err = j.flushedLSN(ctx)
	}
	j.publishAt = 0
	if err != nil {
		return false, err
	}

	j.mu.Lock()
	if ctx.Err() == nil { // Step stops a job under the same lock
		j.batches = append(j.batches, b)
	}
	j.mu.Unlock()

	backoff := retry.Backoff{First: 50 * time.Millisecond, Max: maxRetry}
	for delay := backoff.First; ; delay = backoff.Next(delay) {
		j.session.RequestKeepalive() // the stream may be there already, and idle
		select {
		case sent := <-b.taken:
			j.endTurn = func() {} // From now on the batch ends the turn.
			if b.marker {
				if err := await(ctx, b.done); err != nil {
					return false, err
				}
				return sent && !b.postponed, nil
			}
			if sent {
				j.inFlight = append(j.inFlight, b)
			}
			return sent, nil
		case <-ctx.Done():
			return false, ctx.Err()
		case <-time.After(delay):
		}
	}
}

// withSQL lends the connection that all jobs share, to one at a time and for at most sqlTimeout. After an error it closes the connection,
// and the next call opens a new one.
func (c *Copier) withSQL(ctx context.Context, use func(context.Context, *pgx.Conn) error) error {
	c.sqlMu.Lock()
	defer c.sqlMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, sqlTimeout)
	defer cancel()
	sql, err := c.sql.Conn(ctx)
	if err != nil {
		return err
	}
	if err = use(ctx, sql); err != nil {
		c.sql.Close(ctx)
	}
	return err
}

// closeSQL closes the connection. Another job opens it again.
func (c *Copier) closeSQL(ctx context.Context) {
	c.sqlMu.Lock()
	defer c.sqlMu.Unlock()
	c.sql.Close(ctx)
}
