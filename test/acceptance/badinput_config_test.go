package acceptance_test

import (
	"net"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestWrongConfigurationIsRefusedBeforeAnyChange(t *testing.T) {
	t.Parallel()
	s := sharedSystem(t)
	s.runOnce(t)
	before := s.messages(t)
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	for name, tc := range map[string]struct {
		file   string // added to the configuration
		change change
		want   refusal
	}{
		"unknown key": {file: "publsh: {max_row: 1MiB}\n", want: refusal{exitcode.Usage, []string{"publsh", "tidegate.yaml"}, "publish"}},
		"unknown variable": {
			change: change{"TIDEGATE_SLOT_NAM": "x"},
			want:   refusal{exitcode.Usage, []string{"TIDEGATE_SLOT_NAM"}, "TIDEGATE_SLOT_NAME"},
		},
		"impossible relation of sizes": {
			change: change{"TIDEGATE_PUBLISH_MAX_ROW": "128MiB"},
			want:   refusal{exitcode.Usage, []string{"publish.max_row", "128MiB", "publish.max_in_flight_bytes"}, "raise publish.max_in_flight_bytes"},
		},
		"impossible relation of times": {
			change: change{"TIDEGATE_STREAMS": `[{"name": "OUTBOX", "max_age": "1m", "duplicate_window": "2m"}]`},
			want:   refusal{exitcode.Usage, []string{"streams[0].duplicate_window", "streams[0].max_age"}, "lower streams[0].duplicate_window"},
		},
		"outbox without its stream": {
			change: change{"TIDEGATE_OUTBOXES": `[{"table": "public.outbox", "stream": "OUTBOXES"}]`},
			want:   refusal{exitcode.Usage, []string{"streams[0].name", "OUTBOX", "is not used by any outbox"}, "did you mean OUTBOX?"},
		},
		"listener in use": {
			change: change{"TIDEGATE_HTTP_LISTEN": busy.Addr().String()},
			want:   refusal{exitcode.Usage, []string{busy.Addr().String(), "in use"}, "http.listen"},
		},
		"unreadable Postgres URL": {
			change: change{"TIDEGATE_POSTGRES_URL": "postgres://app:hunter2@localhost:notaport/app"},
			want:   refusal{exitcode.Usage, []string{"postgres.url"}, "postgres://user@host:5432/database"},
		},
		"unreadable NATS URL": {
			change: change{"TIDEGATE_NATS_URL": "http://localhost:4222"},
			want:   refusal{exitcode.Usage, []string{"nats.url", "http"}, "nats://localhost:4222"},
		},
		"two ways to log in": {
			change: change{"TIDEGATE_NATS_TOKEN": "secret", "TIDEGATE_NATS_USER": "u", "TIDEGATE_NATS_PASSWORD": "secret"},
			want:   refusal{exitcode.Usage, []string{"nats.user", "nats.token"}, "keep one"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			code, output := s.bin.Run(t, 10*time.Second, testkit.Call{Args: []string{"run"}, Config: s.config + tc.file, Env: tc.change})
			tc.want.check(t, code, output)
		})
	}
	if n := s.messages(t); n != before {
		t.Errorf("%d messages were published under a wrong configuration", n-before)
	}
	s.wantRecovery(t, nil)
}
