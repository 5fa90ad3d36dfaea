package delivery

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/inboxnote"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

// postsOfAnHour returns what is posted about a healthy instance that is changed before each check. Its stream keeps events for 15 minutes.
func postsOfAnHour(t *testing.T, change func(s *ownState, began time.Time)) (posts []chat.Post) {
	synctest.Test(t, func(t *testing.T) {
		room, self := chat.New(t), &consumers.Self{}
		alerter := alert.New(room.Options())
		go alerter.Run(t.Context())

		ticks := time.Tick(checkEvery)
		for began := time.Now(); time.Since(began) < time.Hour; <-ticks {
			now := time.Now()
			s := ownState{
				started:  true,
				progress: inbox.Progress{Name: "@everyone", ReadUntil: now, MaxAge: 15 * time.Minute},
				notes:    inboxnote.Notes{inboxnote.Now: now.Unix()},
			}
			change(&s, began)
			alerter.Observe(s.findings(self, now))
		}
		posts = room.Posts()
	})
	return posts
}

func TestTroubleOfAnInstanceReachesTheChat(t *testing.T) {
	for _, tc := range []struct {
		level, says string
		minutes     time.Duration
		change      func(s *ownState, began time.Time)
	}{
		{"WARNING", "application", 5, func(s *ownState, began time.Time) { s.wait = receiver.Wait{Cause: receiver.Unreachable, Since: began} }},
		{"WARNING", "failed on 2 events", 15, func(s *ownState, _ time.Time) { s.stats.Parked = 2 }},
		{"WARNING", "other subjects", 15, func(s *ownState, _ time.Time) { s.notes[inboxnote.RivalAt] = s.notes[inboxnote.Now] }},
		{"CRITICAL", "publishes them again", 0, func(s *ownState, began time.Time) { s.notes[inboxnote.LostAt] = began.Unix() }},
		{"CRITICAL", "about to expire", 14, func(s *ownState, began time.Time) { s.progress.ReadUntil = began }},
		{"CRITICAL", "delivers nothing", 2, func(s *ownState, _ time.Time) { s.stats.Problem = "dial " + chat.Secret }},
		{"CRITICAL", "stopped reading", 2, func(s *ownState, _ time.Time) { s.full = true }},
	} {
		t.Run(tc.says, func(t *testing.T) {
			posts := postsOfAnHour(t, tc.change)
			if len(posts) != 1 || posts[0].After.Truncate(time.Minute) != tc.minutes*time.Minute {
				t.Fatalf("want one message after %d minutes, got %v", tc.minutes, posts)
			}

			text := posts[0].Text
			t.Log(text)
			if !strings.HasPrefix(text, tc.level) || !strings.Contains(text, tc.says) {
				t.Errorf("want %s", tc.level)
			}
			if strings.Contains(text, "@") || strings.Contains(text, chat.Secret) {
				t.Error("the message has a mention, or quotes an error")
			}
		})
	}
}

func TestRoutineOfAnInstancePostsNothing(t *testing.T) {
	for name, change := range map[string]func(s *ownState, began time.Time){
		"a standby": func(s *ownState, _ time.Time) { s.progress.ReadUntil = time.Time{} },
		"a deployment of the application": func(s *ownState, began time.Time) {
			if time.Since(began) < 4*time.Minute {
				s.wait = receiver.Wait{Cause: receiver.Unreachable, Since: began}
			}
		},
		"a first start on a full stream": func(s *ownState, began time.Time) {
			lag := max(s.progress.MaxAge-time.Since(began)/2, 0)
			s.progress.ReadUntil = time.Now().Add(-lag)
		},
	} {
		if posts := postsOfAnHour(t, change); len(posts) > 0 {
			t.Errorf("%s: the chat has %v", name, posts)
		}
	}
}

func TestRefusalIsRetriedOnlyWithAChatAndPostedOnce(t *testing.T) {
	for name, c := range map[string]struct {
		url                      string
		missing, attempts, posts int
		lasts                    time.Duration
	}{
		"without a chat":  {"", 0, 1, 0, 0},
		"a missing grant": {"chat", 1, 1, 1, 15 * time.Minute},
		"another refusal": {"chat", 0, 180, 1, 15 * time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			room, began, attempts := chat.New(t), time.Now(), 0
			m := newMonitoring(&config.Config{}, alert.New(room.Options()))
			r := &run{Options: Options{NotifyURL: c.url}, source: &source.Source{Log: room.Options().Log}, monitoring: m}
			go m.alerter.Run(t.Context())
			go r.watch(t.Context(), nil)

			refusal := &pgconn.PgError{Code: pgerr.InsufficientPrivilege}
			err := r.retryRefusals(t.Context(), func() error { attempts++; return refusal }, func() int { return c.missing })
			if !errors.Is(err, refusal) || time.Since(began) != c.lasts || attempts != c.attempts || len(room.Posts()) != c.posts {
				t.Errorf("%s: %v after %v and %d attempts; the chat has %v", name, err, time.Since(began), attempts, room.Posts())
			}
		})
	}
}
