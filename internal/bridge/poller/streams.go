package poller

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// streamRecord holds the last message that a stream has acknowledged (Mark), and what the last check saw of the stream
// (Fingerprint). A later check uses them to notice that the stream was purged, restored or recreated. With a slot, the
// checkpoint does this job. Each stream has one record in the bucket of parked rows, which all instances write.
type streamRecord struct {
	Mark        publish.Mark        `json:"mark"`
	Fingerprint publish.Fingerprint `json:"fingerprint"`
	// Disputed is set by an instance that has found a loss. The record may be the only evidence of it, so another instance must
	// check the stream against the record before replacing it.
	Disputed bool `json:"disputed,omitempty"`
	// AcceptedAt is when an operator last accepted that the stream has lost messages. A running instance that sees a newer time drops the
	// acknowledgements that it remembers. LostUpTo is the stream's last sequence at that time, so messages up to it may be missing.
	AcceptedAt time.Time `json:"accepted_at,omitzero"`
	LostUpTo   uint64    `json:"lost_up_to,omitempty"`
}

func streamKey(sourceName, stream string) kvrecord.Record[streamRecord] {
	return records.StreamRecord[streamRecord](sourceName, stream)
}

// isAheadOf reports whether r knows more than other, and so is worth saving. That is so if it has a later acknowledgement or
// a later fingerprint.
//
// It is also so if only r has seen that a limit of the stream removed the last acknowledged message. An operator may lift
// that limit. With the older record, the next start would then take the missing message for a purge.
func (r *streamRecord) isAheadOf(other *streamRecord) bool {
	if r.Mark != other.Mark {
		return r.Mark.Seq > other.Mark.Seq
	}
	if r.isRemoved() != other.isRemoved() {
		return r.isRemoved()
	}
	if r.isDeleted() != other.isDeleted() {
		return r.isDeleted()
	}
	if own, known := r.Fingerprint.SubjectLimit, other.Fingerprint.SubjectLimit; own.Holds != known.Holds || own.HeldUpTo > known.HeldUpTo {
		return true
	}
	if r.isRemoved() && r.Fingerprint.LastAt.After(other.Fingerprint.LastAt) { // only the messages of others still identify the stream
		return true
	}
	return r.Fingerprint.Seq > other.Fingerprint.Seq
}

// isRemoved reports whether the last check saw that the stream had removed the last acknowledged message, together with all older ones. A
// limit such as max_age does that. The record then shows later checks that the message was not purged.
func (r *streamRecord) isRemoved() bool { return r.Fingerprint.First > r.Mark.Seq }

// isDeleted reports whether a check saw that the last acknowledged message was deleted while older ones remained. The record then shows later
// checks that the stream may empty early.
func (r *streamRecord) isDeleted() bool { return r.Mark.Seq > 0 && r.Fingerprint.Deleted == r.Mark.Seq }

// shouldReplace reports whether r is to be written over the stored record. It is if it reports a loss or knows more. But a record
// without an acknowledgement is never written, and a disputed one is never overwritten.
func (r *streamRecord) shouldReplace(stored *streamRecord) bool {
	if stored.Disputed {
		// The stored record may be the only evidence of a loss. It may be replaced only after checkFully has checked the stream against it.
		return false
	}
	if r.Mark.Seq == 0 {
		return false
	}
	return r.Disputed || r.isAheadOf(stored)
}

// verification selects how thoroughly a stream is checked for lost messages: fully with Verifier.Check, or quickly with
// Verifier.QuickCheck.
type verification bool

const fully, quickly verification = true, false

// verify checks a stream against the record. It returns a *publish.LostError if the stream has lost messages that it had acknowledged.
// It also updates the fingerprint: see verifyWith.
func (r *streamRecord) verify(ctx context.Context, s *publish.Stream, how verification) error {
	return r.verifyWith(ctx, s.NewVerifier(r.Fingerprint), how)
}

// verifyWith is verify with a given verifier. A passed check also clears Disputed.
//
// It takes the verifier's fingerprint even after an error. If the verifier has seen a purge, that fingerprint names a purged
// message, and is the only evidence for the next session. The error may not show this: a stop or a timeout can end the check
// before the purge is confirmed.
func (r *streamRecord) verifyWith(ctx context.Context, v *publish.Verifier, how verification) error {
	check := v.QuickCheck
	if how == fully {
		check = v.Check
	}
	err := publish.ConfirmLoss(ctx, nil, func() error { return check(ctx, r.Mark) })
	r.Fingerprint = v.Fingerprint()
	if err == nil {
		r.Disputed = false
	}
	return err
}

// Streams holds what the streams have acknowledged to this process. It outlives sessions, because NATS may lose the stream records
// together with the messages. The zero value is ready for use. The Starter owns it, and the workers only look streams up in it.
type Streams struct{ byName map[string]*watchedStream }

// of returns the records of a stream. Load must have been called.
func (s *Streams) of(name string) *watchedStream { return s.byName[name] }

// watchedStream holds two stream records of one stream: what this process knows, and what the bucket has. The workers share it,
// and use it only under mu. Between sessions, Streams sets its fields without that.
type watchedStream struct {
	conn *publish.Conn
	key  kvrecord.Record[streamRecord]

	mu sync.Mutex
	// own is the record as this process knows it. It is usually ahead of stored, until the next check saves it.
	own streamRecord
	// stored is the record in the bucket as it was last read or written, at version.
	stored  streamRecord
	version kvrecord.Version
	// checkedAt is the time of the last full check. Load sets it to zero, so each session begins with a full check.
	checkedAt time.Time
	// used is set if this process knows that the stream has existed: it has checked the stream, or has loaded a record with an
	// acknowledgement. Accepting a loss clears it. CheckWiped takes a used stream that is missing as a sign that NATS has lost its data.
	used bool
	// verifier has made the last check of the stream against own. It remembers what it saw, so it is kept for the next check: see
	// verifyOwn. It is nil before the first.
	verifier *publish.Verifier
	// lacksRecord is set if the bucket had no record of the stream when the session began, so batch records may have been lost too.
	// firstEnd is then the stream's last sequence as the session's first batch saw it. unrecordedFrom searches the messages before it for
	// rows that are stored already.
	lacksRecord bool
	firstEnd    *uint64
}

// verifyOwn checks the stream against w.own. It reuses the last verifier if it can, because a verifier knows two things that
// the record does not. One is the stream's state at the last check, which saves requests while nothing changes. The other is
// its baseline: the stream's last sequence and the time at its first check. While the fingerprint names no message, a purge
// is noticed from that baseline.
//
// It takes a new verifier in two cases:
//
//   - The old one does not fit. A new session has opened the stream again, or w.own was replaced from the bucket. The new
//     verifier starts from the fingerprint, which holds the evidence of any purge that the old one has seen: see verifyWith.
//   - The stream has acknowledged a later message than the one that the fingerprint names (hasMoved). If that message is
//     gone already, the check leaves a fingerprint without a message, so the baseline is needed again, and must be recent.
//     With one that is older than the stream's max_age, a purge would be taken for expiry. Nothing is lost with the old
//     baseline, which is not used while the fingerprint names a message.
func (w *watchedStream) verifyOwn(ctx context.Context, s *publish.Stream, how verification) error {
	s.ForgetAcknowledged(w.own.LostUpTo)
	isCurrent := w.verifier != nil && w.verifier.Stream() == s && w.verifier.Fingerprint() == w.own.Fingerprint
	hasMoved := w.own.Fingerprint.Seq > 0 && w.own.Fingerprint.Seq != w.own.Mark.Seq
	if !isCurrent || hasMoved {
		w.verifier = s.NewVerifier(w.own.Fingerprint)
	}
	return w.own.verifyWith(ctx, w.verifier, how)
}

// checkEvery is how often a stream gets a full check for lost messages. In between, batches make a quick one.
const checkEvery = 2 * time.Second

// Load reads the stream records before a session. It returns them in the form of a checkpoint, for EnsureStreams. A stream
// that has acknowledged messages is then reported as lost if it is missing, instead of being created again. No worker may be
// running, because Load takes no lock.
func (s *Streams) Load(ctx context.Context, r *instance.Resources) (*publish.Checkpoint, error) {
	if err := records.Of(r.Source, r.Conn).CheckPolledFormat(ctx); err != nil {
		return nil, err
	}
	if s.byName == nil {
		s.byName = map[string]*watchedStream{}
		for _, o := range r.Source.Outboxes {
			s.byName[o.StreamName] = &watchedStream{key: streamKey(r.Config.Source.Name, o.StreamName)}
		}
	}
	cp := &publish.Checkpoint{Streams: map[string]publish.Mark{}, Fingerprints: map[string]publish.Fingerprint{}}
	for name, w := range s.byName {
		w.conn = r.Conn
		if err := w.read(ctx); err != nil {
			return nil, errorpolicy.FromNATS(err)
		}
		w.checkedAt = time.Time{}
		if w.own.Mark.Seq == 0 && !w.stored.AcceptedAt.Before(w.own.AcceptedAt) {
			w.own = w.stored
		}
		w.lacksRecord, w.firstEnd = w.version.Revision == 0, nil
		cp.Streams[name], cp.Fingerprints[name] = w.own.Mark, w.own.Fingerprint
		if w.own.Mark.Seq > 0 {
			// The stream has acknowledged a message, so a batch has written its batch records to the bucket before. This entry makes EnsureStreams
			// report a missing bucket as lost, instead of creating it again.
			cp.Streams[publish.ParkedStream] = publish.Mark{Seq: 1}
			w.used = true
		}
	}
	return cp, nil
}

// Save writes the stream records after a session that has ended with the error cause. All workers must have ended.
//
// If cause is a loss, the records are written as disputed. After NATS was restored from a backup, the bucket is as old as
// the streams, so only this process knows of the loss. The saved records let the next start and tidegate accept find it too.
func (s *Streams) Save(ctx context.Context, r *instance.Resources, cause error) {
	if !r.Link.State().Up {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	var errs []error
	lost := publish.IsLoss(cause)
	if lost {
		_, err := r.Conn.EnsureParkedBucket(ctx, r.Source.Replicas(), false, parking.Prefixes(r.Config.Source.Name)...)
		errs = append(errs, err)
	}
	for _, w := range s.byName {
		w.own.Disputed = w.own.Disputed || lost
		errs = append(errs, w.save(ctx))
	}
	if err := errors.Join(errs...); err != nil && lost {
		r.Log.Error("loss not recorded in NATS: the next start may not report it", "error", err, "hint", "run tidegate verify --repair")
	}
}

// read reads the stream record from the bucket into w.stored. If an operator has accepted a loss since the last read, that record also
// replaces w.own, whose acknowledgements may name lost messages. While workers run, the caller holds w.mu.
func (w *watchedStream) read(ctx context.Context) error {
	stored, version, err := w.key.Read(ctx, w.conn)
	if err != nil {
		return err
	}
	w.stored, w.version = stored, version
	if stored.AcceptedAt.After(w.own.AcceptedAt) {
		w.own = stored
		w.used = false
	}

	// Only another instance may have seen a limit for each subject. The next check finds out whether it still holds.
	own, known := &w.own.Fingerprint.SubjectLimit, stored.Fingerprint.SubjectLimit
	own.Holds, own.HeldUpTo = own.Holds || known.Holds, max(own.HeldUpTo, known.HeldUpTo)
	return nil
}

// save writes w.own to the bucket, unless the stored record is disputed or knows as much: see shouldReplace. If another instance has
// written meanwhile, it reads that record, and decides again. While workers run, the caller holds w.mu.
func (w *watchedStream) save(ctx context.Context) error {
	for w.own.shouldReplace(&w.stored) {
		version, err := w.key.Write(ctx, slotlock.None, w.conn, w.own, w.version)
		switch {
		case err == nil:
			w.stored, w.version = w.own, version
		case errors.Is(err, publish.ErrChanged):
			err = w.read(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// lostUpTo returns the stream sequence up to which messages may be missing because of an accepted loss. It is 0 if no loss was
// accepted.
func (w *watchedStream) lostUpTo() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.own.LostUpTo
}

// hadRecord reports whether the bucket had a record of the stream when the session began.
func (w *watchedStream) hadRecord() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.lacksRecord
}

// endWithoutRecord returns the stream's last sequence as the session's first batch saw it. It returns 0 if the session began
// with a record of the stream. end is the last sequence now, and the first call remembers it. unrecordedFrom uses the result
// to search for messages whose batch records were lost.
func (w *watchedStream) endWithoutRecord(end uint64) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.lacksRecord {
		return 0
	}
	if w.firstEnd == nil {
		w.firstEnd = &end
	}
	return *w.firstEnd
}

// acknowledged notes in memory that the stream has stored the message m, unless a later one is known. The next check saves that to the
// bucket.
func (w *watchedStream) acknowledged(m publish.Mark) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if m.Seq > w.own.Mark.Seq {
		w.own.Mark = m
	}
}

// check is findLoss, and then saves the stream record.
func (w *watchedStream) check(ctx context.Context, s *publish.Stream, idle bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := w.findLoss(ctx, s, idle); err != nil {
		return err
	}
	return errorpolicy.FromNATS(w.save(ctx))
}

// inspect is findLoss for a caller without a batch. It writes nothing.
func (w *watchedStream) inspect(ctx context.Context, s *publish.Stream) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.findLoss(ctx, s, true)
}

// findLoss returns a *publish.LostError if the stream has lost messages that it has acknowledged. The caller holds w.mu.
//
// It makes a full check once in checkEvery, and whenever another instance has reported a loss. At other times it makes a quick check. idle
// means that the caller has no batch, and leaves the quick check out.
func (w *watchedStream) findLoss(ctx context.Context, s *publish.Stream, idle bool) (err error) {
	w.used = true
	switch {
	case w.stored.Disputed || time.Since(w.checkedAt) >= checkEvery:
		err = w.checkFully(ctx, s)
	case !idle:
		err = w.verifyOwn(ctx, s, quickly)
	}
	return errorpolicy.FromNATS(err)
}

// checkFully checks the stream against what this process knows. If the record in the bucket is disputed or has a later
// acknowledgement, it checks the stream against that too. Another instance may know of messages that this one has never
// seen. The caller holds w.mu.
//
// The stored record replaces w.own if it shows a loss, or if its later acknowledgement passes the check. If a disputed
// record passes, Disputed is cleared in memory, which lets save write over it.
func (w *watchedStream) checkFully(ctx context.Context, s *publish.Stream) error {
	if err := w.read(ctx); err != nil {
		return err
	}
	if err := w.verifyOwn(ctx, s, fully); err != nil {
		return err
	}
	if other := w.stored; other.Disputed || other.Mark.Seq > w.own.Mark.Seq {
		err := other.verify(ctx, s, fully)
		provesMore := err == nil && other.Mark.Seq > w.own.Mark.Seq
		if publish.IsLoss(err) || provesMore {
			w.own = other
		}
		if err != nil {
			return err
		}
		w.stored.Disputed = false
	}
	w.checkedAt = time.Now()
	return nil
}
