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
	for _, args := range [][]string{{"area", "--geojson"}, {"config", "check", "--config"}} {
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
			cmd := exec.CommandContext(ctx, "tidegate", append(args, pipe)...)
			cmd.Stderr = &stderr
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
