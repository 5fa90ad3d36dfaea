package main

import (
	"bytes"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func TestLogUsesTheConfiguredFormatAndLevel(t *testing.T) {
	tests := []struct {
		level, format string
		want          string // how the only line begins; empty: no line is logged
	}{
		{"info", "json", `{"time":`},
		{"info", "text", "time="},
		{"info", "auto", `{"time":`}, // a buffer is not a terminal
		{"error", "json", ""},
	}
	for _, tt := range tests {
		var out bytes.Buffer
		log := newLogger(&out, config.Log{Level: tt.level, Format: tt.format})
		log.Debug("hidden")
		log.Info("slot created", slog.String("slot", "tidegate"))
		if got := out.String(); !strings.HasPrefix(got, tt.want) || strings.Count(got, "\n") != min(len(tt.want), 1) {
			t.Errorf("%s %s: %q", tt.level, tt.format, got)
		}
	}
}

func TestFileIsNotATerminal(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "log")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if screen.IsTerminal(f) || screen.IsTerminal(screen.Escape(f)) {
		t.Error("a file is reported to be a terminal")
	}
}
