package main

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestASignalStopsACommandThatWaitsForInput(t *testing.T) {
	for _, args := range [][]string{{"area", "--geojson", "pipe"}, {"config", "check", "--config", "pipe"}, {"parked", "list"}} {
		t.Run(args[0], func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			pipe := filepath.Join(t.TempDir(), "pipe")
			must(syscall.Mkfifo(pipe, 0o600))
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var stderr strings.Builder
			cmd := exec.CommandContext(ctx, "tidegate", args...)
			// A command that needs NATS waits for the key while it connects.
			cmd.Env = []string{"TIDEGATE_POSTGRES_URL=postgres://127.0.0.1:1/app", "TIDEGATE_NATS_URL=nats://127.0.0.1:1", "TIDEGATE_NATS_NKEY_FILE=pipe"}
			cmd.Dir, cmd.Stderr = filepath.Dir(pipe), &stderr
			must(cmd.Start())
			w, err := os.OpenFile(pipe, os.O_WRONLY, 0) // returns when the command has opened it
			must(err)
			defer w.Close()
			must(cmd.Process.Signal(syscall.SIGTERM))
			if err := cmd.Wait(); err == nil || !strings.Contains(stderr.String(), "stopped by a signal") {
				t.Errorf("ends with %v: %s", err, &stderr)
			}
		})
	}
}
