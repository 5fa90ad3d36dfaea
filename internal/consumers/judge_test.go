package consumers

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func TestHowUrgentAConsumerIs(t *testing.T) {
	now := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	ago := func(minutes time.Duration) time.Time { return now.Add(-minutes * time.Minute) }
	for _, c := range []struct {
		name     string
		consumer Consumer
		level    Level
		problem  string
	}{
		{"nothing is unread", Consumer{}, OK, ""},
		{"a stopped consumer has read everything", Consumer{State: Stopped}, OK, ""},
		{"a stopped consumer has unread events", Consumer{State: Stopped, Oldest: ago(1)}, Warn, "not running"},
		{"an event is unread for 15 minutes", Consumer{Oldest: ago(15)}, OK, ""},
		{"an event is unread for longer", Consumer{Oldest: ago(16)}, Warn, "15 minutes"},
		{"an event has lived more than half of max_age", Consumer{Oldest: ago(6), MaxAge: 10 * time.Minute}, Warn, "half"},
		{"an event has lived more than four fifths of it", Consumer{Oldest: ago(9), MaxAge: 10 * time.Minute}, Critical, "about to expire"},
		{"messages of its subjects were dropped", Consumer{Dropped: 3, Lost: true}, Critical, "up to 3 events"},
		{"messages of unknown subjects were dropped", Consumer{Dropped: 3}, Warn, "may have had"},
		{"one message of its subjects was dropped", Consumer{Dropped: 1, Lost: true}, Critical, "dropped 1 event before it was read"},
		{"one message of an unknown subject was dropped", Consumer{Dropped: 1}, Warn, "1 unread message,"},
		{"the loss of one event is probable", Consumer{Dropped: 1, Lost: true, ProbablyLost: true}, Critical, "lost 1 event:"},
		{"an inbox has parked an event", Consumer{Identity: Identity{Kind: Inbox}, Failing: 1}, Warn, "failed on 1 event"},
		{"an inbox waits", Consumer{Wait: newWait(causeDown), Oldest: ago(16)}, Warn, "waits for its application, which is down"},
		{"it also has a failing event", Consumer{Wait: newWait(causeDown), Failing: 1}, Warn, "waits for its application"},
		{"it waits until events expire", Consumer{Wait: newWait(causeDown), Oldest: ago(9), MaxAge: 10 * time.Minute}, Critical, "expire, and it waits"},
		{"an event is put off", Consumer{State: Running, Waiting: 1}, OK, ""},
		{"it is put off for long", Consumer{State: Running, Waiting: 1, OldestWaiting: ago(16)}, Warn, "waiting for more"},
		{"its inbox has stopped", Consumer{State: Stopped, Waiting: 1}, Warn, "not running"},
		{"it has also failed on an event", Consumer{State: Stopped, Oldest: ago(1), Failing: 1}, Warn, "not running"},
		{"it has also lost events", Consumer{State: Stopped, Oldest: ago(1), Dropped: 3, Lost: true}, Critical, "not running"},
		{"a failing consumer stands still", Consumer{Oldest: ago(16), Failing: 1}, Warn, "15 minutes"},
		{"NATS has delivered an event again", Consumer{Failing: 1}, Warn, "delivered again"},
		{"a loss is probable", Consumer{Dropped: 3, Lost: true, ProbablyLost: true}, Critical, "probably"},
		{"an event has reached max_deliver", Consumer{GivenUp: 1}, Warn, "given up"},
		{"a new consumer catches up", Consumer{Oldest: ago(59), MaxAge: time.Hour, CatchingUp: true}, OK, ""},
		{"it loses events meanwhile", Consumer{CatchingUp: true, Lost: true, Dropped: 1, unknown: "denied"}, Critical, "dropped"},
		{"a pause ends in time", Consumer{Oldest: ago(20), MaxAge: time.Hour, PausedUntil: ago(-5)}, OK, ""},
		{"a pause outlasts max_age", Consumer{Oldest: ago(1), MaxAge: time.Hour, PausedUntil: ago(-60)}, Critical, "pause"},
		{"a pause without max_age", Consumer{Oldest: ago(20), PausedUntil: ago(-600)}, OK, ""},
		{"its position is not known", Consumer{unknown: "denied"}, Unknown, "denied"},
	} {
		report := Report{At: now, Consumers: []*Consumer{&c.consumer}}
		report.judge()
		if report.Level != c.level || !strings.Contains(c.consumer.Problem, c.problem) {
			t.Errorf("%s: got %s (%s), want %s (%s)", c.name, report.Level, c.consumer.Problem, c.level, c.problem)
		}
	}
}

func TestAReportIsGreenOnlyIfAllConsumersWereSeen(t *testing.T) {
	for name, report := range map[string]*Report{
		"no consumer":        {},
		"an unread database": {Consumers: []*Consumer{{}}, Unseen: []Unseen{{Kind: Inbox}}},
	} {
		report.judge()
		if report.Level != Unknown {
			t.Errorf("%s: got %s", name, report.Level)
		}
	}
}

func TestASingleDeliveryIsNoEvidence(t *testing.T) {
	c := Consumer{durable: &jetstream.ConsumerInfo{
		Config:    jetstream.ConsumerConfig{MaxDeliver: 1},
		Delivered: jetstream.SequenceInfo{Consumer: 9, Stream: 9},
		AckFloor:  jetstream.SequenceInfo{Consumer: 9, Stream: 9},
	}}
	if level, _ := c.judge(time.Now()); level != Unknown {
		t.Errorf("the level is %s, want unknown", level)
	}
	if state, _ := c.byAcknowledgements(Event{Seq: 7}); state != undecided {
		t.Errorf("the event is %s, want unknown", state)
	}
}
