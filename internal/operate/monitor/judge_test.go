package monitor

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

const (
	// troubleBegins and watchEnds count from the start of the monitor.
	troubleBegins = 10 * time.Minute
	watchEnds     = time.Hour
	gib           = 1 << 30
)

// history changes a healthy check. since counts from troubleBegins, and so is negative at first.
type history func(c *Check, since time.Duration)

// slotWithoutLimit is an active slot on PostgreSQL's defaults.
func slotWithoutLimit(name string, retained slotmonitor.Number) slotmonitor.Report {
	none := slotmonitor.Unknown()
	return slotmonitor.Report{
		Slot: name, Own: name == "tidegate", Exists: true, Active: true, Retained: retained,
		Limit: none, Used: none, Safe: none, ETA: none,
	}
}

func stopBridge(c *Check, since time.Duration) {
	c.Answer = nil
	c.Slots[0].Active = false
	c.Slots[0].Inactive = slotmonitor.Number(since.Seconds())
}

// watchForAnHour plays a history to a monitor with the default configuration, on a fake clock.
func watchForAnHour(t *testing.T, change history) (room *chat.Chat) {
	cfg, _, err := config.Load(config.Options{Text: "postgres: {url: 'postgres://127.0.0.1/app'}", Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	limits := bridgestatus.MonitorOptions(cfg, slog.Default()).Limits

	synctest.Test(t, func(t *testing.T) {
		room = chat.New(t)
		w := &watcher{config: cfg, judge: NewJudge(cfg, limits), alerter: alert.New(room.Options())}
		go w.alerter.Run(t.Context())

		ticks := time.Tick(cfg.Monitor.Interval)
		for began := time.Now(); time.Since(began) < watchEnds; <-ticks {
			c := Check{
				Slots:  []slotmonitor.Report{slotWithoutLimit("tidegate", 4096)},
				Answer: &bridgestatus.Status{Bridge: slotmonitor.Bridge{Role: "active", Ready: true}},
			}
			change(&c, time.Since(began)-troubleBegins)

			for i := range c.Slots {
				if r := &c.Slots[i]; r.Level == "" {
					r.Level, r.Reasons = limits.Judge(r, true)
				}
			}
			w.observe(t.Context(), c)
		}
	})
	return room
}

func TestIncidentsReachTheChatOnTheDefaults(t *testing.T) {
	for name, tc := range map[string]struct {
		trouble history
		after   time.Duration
		says    []string
	}{
		"a stopped bridge": {stopBridge, 2 * time.Minute, []string{"No bridge is running", "tidegate run"}},
		"an outage of NATS": {
			func(c *Check, _ time.Duration) { c.Answer.Bridge.NATSDown = "dial " + chat.Secret },
			2 * time.Minute,
			[]string{"not connected to NATS"},
		},
		"an outage of PostgreSQL": {
			func(c *Check, _ time.Duration) { c.Slots, c.Err = nil, errors.New("dial "+chat.Secret) },
			2 * time.Minute,
			[]string{"PostgreSQL cannot be read"},
		},
		"a dropped slot": {
			func(c *Check, since time.Duration) {
				stopBridge(c, since)
				c.Slots[0].Exists = false
			},
			0,
			[]string{"does not exist any more", "tidegate recover"},
		},
		"a slot above 10 GiB": {
			func(c *Check, _ time.Duration) { c.Slots[0].Retained = 11 * gib },
			5 * time.Minute,
			[]string{"Slot tidegate retains 11", "monitor.wal_limit"},
		},
		"another slot above 10 GiB": {
			func(c *Check, _ time.Duration) { c.Slots = append(c.Slots, slotWithoutLimit("@everyone", 11*gib)) },
			5 * time.Minute,
			[]string{"everyone retains 11", "not ours"},
		},
		"a suspended table": {
			func(c *Check, _ time.Duration) {
				c.Answer.Tables = []changes.Status{{Table: "<!channel>", State: changes.Suspended}}
			},
			2 * time.Minute,
			[]string{"!channel", "tidegate doctor"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			room := watchForAnHour(t, func(c *Check, since time.Duration) {
				if since >= 0 {
					tc.trouble(c, since)
				}
			})

			posts, pings, due := room.Posts(), room.Pings(), troubleBegins+tc.after
			if len(posts) == 0 || len(posts) > 2 || posts[0].After != due {
				t.Fatalf("want a message after %v, got %v", due, posts)
			}
			if len(pings) < 10 || pings[len(pings)-1] > due {
				t.Errorf("want pings until %v, got %v", due, pings)
			}

			text := posts[0].Text
			t.Log(posts)
			for _, want := range append(tc.says, "CRITICAL", "since 2000-01-01 00:1", "Next: ") {
				if !strings.Contains(text, want) {
					t.Errorf("the message lacks %q", want)
				}
			}
			if strings.ContainsAny(text, "@<") || strings.Contains(text, chat.Secret) {
				t.Error("the message has a mention, or quotes an error")
			}
		})
	}
}

func TestRoutinePostsNothingAndKeepsThePing(t *testing.T) {
	for name, routine := range map[string]history{
		"a quiet night":                 func(*Check, time.Duration) {},
		"a bridge at another address":   func(c *Check, _ time.Duration) { c.Answer = nil },
		"a slot that stays below 10GiB": func(c *Check, _ time.Duration) { c.Slots[0].Retained = 9 * gib },
		"a restart": func(c *Check, since time.Duration) {
			if since >= 0 && since < time.Minute {
				stopBridge(c, since)
			}
		},
		"a first start": func(c *Check, since time.Duration) {
			switch age := since + troubleBegins; {
			case age < 30*time.Second:
				c.Answer = nil
				c.Slots[0] = slotmonitor.Report{Own: true, Level: slotmonitor.OK}
			case age < time.Minute:
				c.Answer.Bridge = slotmonitor.Bridge{Role: "starting"}
			}
		},
		"a bulk import": func(c *Check, since time.Duration) {
			if since >= 0 && since < 4*time.Minute {
				c.Answer.Bridge.Rate = 20000
				c.Slots[0].Retained = 12 * gib
				c.Slots[0].Backlog = &slotmonitor.Backlog{Rows: 1e6, Age: slotmonitor.Number(since.Seconds())}
			}
		},
	} {
		room := watchForAnHour(t, routine)
		if len(room.Posts()) > 0 || len(room.Pings()) != 60 {
			t.Errorf("%s: %d pings, and the chat has %v", name, len(room.Pings()), room.Posts())
		}
	}
}
