package liveness

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// A process that runs again after a stall must not send its buffered messages: another instance may have published them since.
func TestStalledProcessSendsNothingUntilItsSessionEnds(t *testing.T) {
	for name, advanceClock := range map[string]func(*StallDetector, time.Duration){
		"stopped": func(p *StallDetector, d time.Duration) { p.started = p.started.Add(-d) },
		"machine suspended, monotonic clock stopped": func(p *StallDetector, d time.Duration) { p.date.Add(-int64(d)) },
		"stopped, and the clock was set back": func(p *StallDetector, d time.Duration) {
			p.started = p.started.Add(-d)
			p.date.Add(int64(time.Hour))
		},
	} {
		t.Run(name, func(t *testing.T) { testStalled(t, advanceClock) })
	}
}

func testStalled(t *testing.T, advanceClock func(*StallDetector, time.Duration)) {
	p := NewStallDetector()
	p.beats.Store(true)
	var cause error
	dropped := false
	sessionEnded := p.During(func(err error) { cause = err }, func() {
		if p.WriteFence() == nil {
			t.Error("a message could still be sent while the buffered ones are dropped")
		}
		dropped = true
	})
	if err := p.WriteFence(); err != nil {
		t.Fatalf("running process: %v", err)
	}
	advanceClock(p, 2*StalledAfter)
	if err := p.WriteFence(); !errors.Is(err, errorpolicy.ErrStalled) {
		t.Fatalf("after the stall, before the first beat: %v", err)
	}
	p.beat()
	if !dropped || !errors.Is(cause, errorpolicy.ErrStalled) {
		t.Fatalf("buffered messages dropped: %v, session ended with %v", dropped, cause)
	}
	if err := p.WriteFence(); !errors.Is(err, errorpolicy.ErrStalled) {
		t.Fatalf("after the stall, before the session has ended: %v", err)
	}
	sessionEnded()
	if err := p.WriteFence(); err != nil {
		t.Fatalf("after the session: %v", err)
	}
}

func TestStalledStandbyIsReadyAtOnce(t *testing.T) {
	p := NewStallDetector()
	p.started = p.started.Add(-time.Hour)
	p.beat()
	if err := p.WriteFence(); err != nil {
		t.Fatal(err)
	}
}

func TestAWatchedProcessIsFencedOnlyFromAStallToTheEndOfItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewStallDetector()
		go p.Watch(t.Context())
		passTime := func() {
			<-time.After(5 * StalledAfter)
			synctest.Wait()
		}
		stall := func() { p.date.Add(-int64(2 * StalledAfter)) }
		wantFenced := func(want bool, when string) {
			if err := p.WriteFence(); (err != nil) != want {
				t.Fatalf("%s: %v", when, err)
			}
		}

		for range 2 {
			over := p.During(func(error) {}, func() {})
			passTime()
			wantFenced(false, "while it runs")

			stall()
			wantFenced(true, "right after a stall")
			passTime()
			wantFenced(true, "while the session ends")

			over()
			stall()
			passTime()
			wantFenced(false, "after a stall between sessions")
		}
	})
}
