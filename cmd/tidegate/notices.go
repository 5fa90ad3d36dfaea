package main

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// notices takes the place of the log in a command that prints a result. A wait becomes its progress, and a warning is printed once, in words.
type notices struct {
	errs     *screen.Screen
	progress *screen.Progress
	attrs    []slog.Attr
	printed  *sync.Map
}

func (n notices) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }

func (n notices) WithAttrs(attrs []slog.Attr) slog.Handler {
	n.attrs = slices.Concat(n.attrs, attrs)
	return n
}

func (n notices) WithGroup(string) slog.Handler { return n }

// Handle shows a wait as progress, and prints a warning or an error unless the command's result says the same. It drops all other records. A text
// is printed once, so an attribute that changes with each attempt must be left out of it.
func (n notices) Handle(ctx context.Context, r slog.Record) error {
	switch kind := notice.Of(ctx); {
	case kind == notice.Wait:
		n.progress.Set(r.Message, 0, 0)
		return nil
	case kind == notice.InResult, r.Level < slog.LevelWarn:
		return nil
	}
	var facts []string
	text, hint := r.Message, ""
	r = r.Clone()
	r.AddAttrs(n.attrs...)
	r.Attrs(func(a slog.Attr) bool {
		switch a.Key {
		case "error", "reason", "cause":
			text += ": " + screen.Cause(a.Value.String())
		case "hint":
			hint = a.Value.String()
		case "slot", "lsn", "position", "retry_in":
		default:
			facts = append(facts, strings.ReplaceAll(a.Key, "_", " ")+" "+a.Value.String())
		}
		return true
	})
	if len(facts) > 0 {
		text += " (" + strings.Join(facts, ", ") + ")"
	}
	if _, again := n.printed.LoadOrStore(text, true); !again {
		warn(n.errs, text, hint)
	}
	return nil
}

// warn prints a warning, and what to do unless hint is empty.
func warn(errs *screen.Screen, text, hint string) {
	errs.Warn(text)
	printHint(errs, hint)
}
