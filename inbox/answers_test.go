package inbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
)

// quietConsumer returns a consumer without servers and without a log.
func quietConsumer(store Store) *Consumer {
	return &Consumer{js: emptyJetStream{}, store: store, cfg: Config{Timeout: time.Minute}, log: slog.New(slog.DiscardHandler)}
}

// answeringStore answers every statement with the columns that answer returns, separated by spaces. It can run on a simulated clock.
type answeringStore struct {
	Store
	transaction
	answer func() string
}

func (answeringStore) commit(context.Context) error { return nil }

func (s answeringStore) begin(_ context.Context, dest []any, _ string, _ ...any) (transaction, error) {
	_, err := fmt.Sscan(s.answer(), dest...)
	return s, err
}

func TestDiscardWaitsForARequestUnderWay(t *testing.T) {
	for requestTakes, want := range map[time.Duration]int{time.Second: 1, time.Hour: 0} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			c := quietConsumer(answeringStore{answer: func() string {
				if time.Since(began) < requestTakes {
					return "0 1" // deleted, and found
				}
				return "1 1"
			}})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			if count, err := c.Discard(ctx, 7); count != want || (err == nil) != (want > 0) {
				t.Errorf("during a request of %s: Discard = %d, %v", requestTakes, count, err)
			}
		})
	}
}

func TestOwnerOfAnotherStreamIsJudgedByItsWholeRow(t *testing.T) {
	for name, c := range map[string]struct {
		row      func(second int) (stream string, holder, beat int)
		admitted bool
	}{
		"only its holder changes": {func(second int) (string, int, int) { return "other", second, 0 }, false},
		"it moves to a third stream, and stops": {func(second int) (string, int, int) {
			if second < 20 {
				return "other", 0, min(second, 10)
			}
			return "third", 0, 0
		}, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			newcomer := quietConsumer(answeringStore{answer: func() string {
				stream, holder, beat := c.row(int(time.Since(began).Seconds()))
				return fmt.Sprintf("%s %d %d 0 0", stream, holder, beat)
			}})
			newcomer.tuning = tuning{notice: 5 * time.Second, standby: time.Second}

			err := newcomer.outwaitOtherStream(t.Context(), newcomer.store)
			if (err == nil) != c.admitted || (newcomer.admitted != tenure{}) != c.admitted {
				t.Errorf("%s: admitted to %v with the error %v", name, newcomer.admitted, err)
			}
		})
	}
}

func TestRemovalOfIDsGoesRoundTheWholeTable(t *testing.T) {
	c := quietConsumer(answeringStore{answer: func() string { return "0 2500" }}) // removed ids, and blocks
	c.clean, c.cfg.KeepIDs = time.Minute, time.Hour
	s := &session{Consumer: c, keepIDs: time.Hour, queue: newQueue(streamPlace{}, 1)}
	for _, want := range []int64{1000, 2000, 0} {
		succeed(t, s.removeIDs(t.Context()))
		if s.block != want {
			t.Fatalf("it continues at block %d, want %d", s.block, want)
		}
	}
}

func TestRoleThatMayKeepNoNotesIsNotStoppedByThem(t *testing.T) {
	c := quietConsumer(&countingStore{}) // Every statement fails.
	_, err := c.readNotes(t.Context(), c.store)
	succeed(t, err)
	succeed(t, c.writeNotes(t.Context(), c.store, inboxnote.Notes{inboxnote.Lost: 1}))
	succeed(t, c.clearNotes(t.Context()))
}

// Otherwise the id would be stored in another form than the next time, and a repeat would be applied.
func TestLostConnectionDoesNotChangeAnID(t *testing.T) {
	e := &Event{ID: "ü", key: "ü"}
	if err := quietConsumer(&countingStore{}).fitEvent(t.Context(), e); !errors.Is(err, io.EOF) || e.key != "ü" {
		t.Errorf("the key is %q after the error %v", e.key, err)
	}
}

func TestFullTableThatDrainsIsNoProblem(t *testing.T) {
	for _, drains := range []bool{true, false} {
		s := &session{Consumer: quietConsumer(nil), queue: newQueue(streamPlace{}, 1)}
		s.cfg.MaxParked = 2
		s.limitReading(parkedTable{failed: 1, waiting: 1, drains: drains})
		isReported := s.Stats().Problem == "too many parked events"
		if !s.queue.isClosed() || isReported == drains {
			t.Errorf("drains: %t, reading stops: %t, problem: %q", drains, s.queue.isClosed(), s.Stats().Problem)
		}
	}
}
