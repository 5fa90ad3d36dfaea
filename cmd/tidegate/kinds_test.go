package main

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func TestOnlyAPurgeNeedsARecoveryOfAllRows(t *testing.T) {
	for _, purged := range []bool{false, true} {
		next := afterAcceptance(&accept.Acceptance{Plan: &history.Plan{Findings: []history.Finding{{}, {Purged: purged}}}})
		if strings.Contains(next, "--yes --all") != purged {
			t.Errorf("purged %t: %s", purged, next)
		}
	}
}

func TestLogRecordsAreShownByTheirKind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text bytes.Buffer
		_, errs, progress := screen.New(&text, &text)
		log := slog.New(notices{errs: errs, progress: progress, printed: &sync.Map{}})
		stop := progress.Start("working")
		log.WarnContext(t.Context(), "shown: a warning")
		log.WarnContext(notice.InResult.Mark(t.Context()), "hidden: in the result")
		log.InfoContext(notice.Wait.Mark(t.Context()), "shown: a pause")
		log.InfoContext(t.Context(), "hidden: waiting")
		<-time.After(15 * time.Second) // of the fake clock
		stop()
		wantAll(t, text.String(), []string{"shown: a warning", "shown: a pause"})
		if strings.Contains(text.String(), "hidden") {
			t.Errorf("got:\n%s", &text)
		}
	})
}

func TestAdministratorIsNotToldToCreateTheBridgesRole(t *testing.T) {
	for code, want := range map[string]string{"28P01": "PGPASSWORD", "28000": "LOGIN"} {
		hint := errorpolicy.ConnectHint(&pgconn.PgError{Code: code}, "--url")
		if !strings.Contains(hint, want) || !strings.Contains(hint, "--url") || strings.Contains(hint, "init --sql") {
			t.Errorf("%s: %s", code, hint)
		}
	}
}

func TestIncompleteRecoveryEndsWithItsReason(t *testing.T) {
	var text bytes.Buffer
	out, _, _ := screen.New(&text, &text)
	plan := incident.Make(&incident.State{Slot: incident.Free, Streams: []incident.Stream{{Name: "ORDERS", Missing: true, Create: true}}})
	r := &recovery.Recovery{Plan: plan}
	for _, step := range plan.Steps {
		if step.Action == incident.CreateStream {
			(&planText{out: out}).printStep(r, step, &recovery.Result{})
		}
	}
	r.Steps = nil
	left := recoveryExitError(plan, recovery.Options{}, &recovery.Result{})
	printOutcome(out, r, left)
	wantAll(t, text.String(), []string{"ORDERS", strings.TrimPrefix(left.Error(), "recover: ")})
}

func TestBlockedRecoveryAdvisesToReadThePlanAgain(t *testing.T) {
	plan := incident.Make(&incident.State{Slot: incident.Held, Rival: "stop the bridge"})
	hint := exitcode.Hint(recoveryExitError(plan, recovery.Options{}, &recovery.Result{}))
	wantAll(t, hint, []string{"read the plan of tidegate recover again, and then run tidegate recover --yes"})
}

func TestNextStepOfAPlanKeepsItsChoiceOfRows(t *testing.T) {
	plan := &incident.Plan{Happened: []incident.Incident{incident.StreamLost.Incident("OUTBOX")}}
	for flag, o := range map[string]recovery.Options{"--dismiss": {Dismiss: true}, "--all": {All: true}} {
		hint := exitcode.Hint(recoveryExitError(plan, o, &recovery.Result{}))
		wantAll(t, hint, []string{"tidegate recover --yes " + flag + " carries out"})
	}
}

func TestInterruptedReplaySaysSo(t *testing.T) {
	cfg, _, err := config.Load(config.Options{Text: "postgres: {url: 'postgres://127.0.0.1:1/app'}\nnats: {url: 'nats://127.0.0.1:1'}", Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	v, err := verify.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var text bytes.Buffer
	s := &settings{}
	s.out, s.errs, s.progress = screen.New(io.Discard, &text)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	f := &replayFlags{verifyFlags: verifyFlags{settings: s}}
	cmd := &cobra.Command{}
	cmd.SetContext(ctx)
	if err := f.replace(ctx, cmd, v, missing.Window{}, true); err != nil {
		t.Error(err)
	}
	wantAll(t, text.String(), []string{"stopped by a signal", "run this command again"})
}

// The literals are what releases have stored.
func TestStoredReasonsAreShortened(t *testing.T) {
	for stored, want := range map[string]string{
		"publish row 7 of public.outbox: column id: must not be null": "column id: must not be null",
		"check message: headers and body has 9 bytes, the limit is 8": "the message has 9 bytes, the limit is 8",
	} {
		if got := reasonText(&parking.Row{Table: "public.outbox", ID: "7"}, stored); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
