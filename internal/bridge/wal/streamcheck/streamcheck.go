// Package streamcheck checks whether the streams still hold what they acknowledged. A stream may have been deleted, purged or
// restored from a backup while the bridge was connected to it.
package streamcheck

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Checker checks the streams of one session. After the last Add it is safe for concurrent use.
type Checker struct {
	// suspected means that a loss was seen once. Nothing is confirmed until a second check has decided.
	suspected atomic.Bool

	// lock is held during requests to NATS. Unlike a mutex, it lets a fake clock advance meanwhile.
	lock      chan struct{}
	verifiers []*publish.Verifier
}

// New returns a Checker without streams.
func New() *Checker { return &Checker{lock: make(chan struct{}, 1)} }

func (c *Checker) unlock() { <-c.lock }

// Newest holds the newest message that each stream has acknowledged.
type Newest map[*publish.Stream]publish.Mark

// Add starts to check a stream, from the fingerprint and the last message that the checkpoint has of it.
func (c *Checker) Add(ctx context.Context, st *publish.Stream, seen publish.Fingerprint, m publish.Mark) error {
	v := st.NewVerifier(seen)
	c.verifiers = append(c.verifiers, v)
	return c.ConfirmTwice(ctx, func(ctx context.Context) error { return v.Check(ctx, m) })
}

// Fingerprints returns the last fingerprint of each stream.
func (c *Checker) Fingerprints() map[string]publish.Fingerprint {
	c.lock <- struct{}{}
	defer c.unlock()
	seen := make(map[string]publish.Fingerprint, len(c.verifiers))
	for _, v := range c.verifiers {
		seen[v.Stream().Name] = v.Fingerprint()
	}
	return seen
}

// FingerprintsUpTo returns the fingerprints for a checkpoint with these marks. If a mark is behind the stream's newest message, the fingerprint
// names that message, even if a work queue has removed it. Nothing else tells the next start how far the stream must reach.
func (c *Checker) FingerprintsUpTo(newest Newest, marks map[string]publish.Mark) map[string]publish.Fingerprint {
	all := c.Fingerprints()
	for stream, last := range newest {
		seen := all[stream.Name]
		isRecorded := max(marks[stream.Name].Seq, seen.Seq) >= last.Seq
		if isRecorded || last.MsgID == "" {
			continue
		}

		// StoredAt stays too early or unknown, so that an expired message is never taken for a purged one.
		seen.Seq, seen.MsgID = last.Seq, last.MsgID
		all[stream.Name] = seen
	}
	return all
}

// Outdated reports whether the last check has found other settings than the stream was opened with.
func (c *Checker) Outdated(st *publish.Stream) bool {
	c.lock <- struct{}{}
	defer c.unlock()
	return slices.ContainsFunc(c.verifiers, func(v *publish.Verifier) bool { return v.Stream() == st && v.Outdated() })
}

// Check returns an error if a stream has lost what it acknowledged. If none has, it returns the result of also. Both may run twice: see
// ConfirmTwice. A success ends Suspected, whichever check has set it.
func (c *Checker) Check(ctx context.Context, newest Newest, also func(context.Context) error) error {
	err := c.ConfirmTwice(ctx, func(ctx context.Context) error {
		if err := c.each(func(v *publish.Verifier) error { return v.Check(ctx, newest[v.Stream()]) }); err != nil {
			return err
		}
		return also(ctx)
	})
	if err == nil {
		c.suspected.Store(false)
	}
	return err
}

// BeforeCheckpoint returns an error unless all streams are still those that acknowledged the newest messages. marks are those of the
// checkpoint. While rows are in flight, a mark stays before messages whose rows the checkpoint confirms. The fingerprint is then brought up to
// the newest message, so that the next start notices if the stream has lost them.
func (c *Checker) BeforeCheckpoint(ctx context.Context, newest Newest, marks map[string]publish.Mark) error {
	return c.ConfirmTwice(ctx, func(ctx context.Context) error {
		return c.each(func(v *publish.Verifier) error {
			last := newest[v.Stream()]
			if recorded := max(marks[v.Stream().Name].Seq, v.Fingerprint().Seq); recorded >= last.Seq {
				return v.QuickCheck(ctx, last)
			}

			err := v.Check(ctx, last)
			if errors.As(err, new(*publish.NotCoveredError)) { // a removed subject loses no message, and Checker.Check reports it
				return nil
			}
			return err
		})
	})
}

func (c *Checker) each(check func(*publish.Verifier) error) error {
	c.lock <- struct{}{}
	defer c.unlock()
	for _, v := range c.verifiers {
		if err := check(v); err != nil {
			return err
		}
	}
	return nil
}

// Suspected reports whether a loss was seen once, and a second check has not decided yet. Until then nothing may be confirmed.
func (c *Checker) Suspected() bool { return c.suspected.Load() }

// ConfirmTwice repeats a check that reports a loss, and returns the second result. Suspected returns true from the first report until a
// repetition succeeds, or Check does. A check that succeeds at once leaves Suspected as it is.
func (c *Checker) ConfirmTwice(ctx context.Context, check func(context.Context) error) error {
	return publish.ConfirmLoss(ctx, c.suspected.Store, func() error { return check(ctx) })
}
