package permissions

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/wildcard"
	"github.com/tidegate-cdc/tidegate/publish"
)

// need is a list of patterns. The user must be allowed at least one subject that matches them, because the rows may use no other.
type need []string

func (n need) String() string { return strings.Join(n, ", ") }

func (n need) isDenied(g publish.Grant) bool {
	return len(n) > 0 && !slices.ContainsFunc(n, func(pattern string) bool { return !DeniesAll(g, pattern) })
}

func (n need) includes(subject string) bool {
	return slices.ContainsFunc(n, func(pattern string) bool { return wildcard.Matches(pattern, subject) })
}

// needsOf returns what a bridge needs to publish events, check them, and save its progress.
func needsOf(src *source.Source, conn *publish.Conn) (needs []need) {
	// A request counts in both forms, because the next server may be one of the domain. See source.PermittedAPI.
	request := func(name string) need { return slices.Compact(need{source.API(conn) + name, source.LocalAPI + name}) }

	for _, o := range src.All() {
		if o.Refused != nil {
			continue
		}
		var events need
		for _, filter := range o.Filters() {
			events = append(events, src.Config.SubjectsWithin(o.StreamName, filter)...)
		}
		if o.Changes != nil { // the tables of a stream may share one filter
			events = event.IntersectSubjects(events, o.Changes.OwnSubjects())
		}
		needs = append(needs, events, request("STREAM.MSG.GET."+o.StreamName))
	}

	if !src.Polls() {
		name := src.Config.Source.Name
		checkpoint := slices.Compact(need{source.CheckpointSubject(conn, name), "$KV." + publish.Bucket + "." + name})
		needs = append(needs, checkpoint, request("STREAM.INFO."+publish.ParkedStream))
	}
	return needs
}

// DeniesAll reports whether g allows no subject of a pattern.
func DeniesAll(g publish.Grant, pattern string) bool {
	allowed := []string{pattern}
	if !g.Everything {
		allowed = event.IntersectSubjects(allowed, g.Allow)
	}
	return !slices.ContainsFunc(allowed, func(part string) bool { return !wildcard.AnyCovers(g.Deny, part) })
}

// Denial returns the error for a subject that the user may not publish to. It matches nats.ErrPermissionViolation.
func Denial(subject string) error {
	return &publish.RefusedError{Doing: "check permissions", Err: deniedError(subject), Fix: natsuser.BridgeIsRefused}
}

type deniedError string

func (e deniedError) Error() string { return "the NATS user may not publish to " + string(e) }

func (deniedError) Unwrap() error { return nats.ErrPermissionViolation }

// refusedSubject returns the subject to which the server has refused a message, or "" for any other error. The protocol has it only in the text.
func refusedSubject(err error) string {
	if !errors.Is(err, nats.ErrPermissionViolation) {
		return ""
	}
	_, rest, _ := strings.Cut(err.Error(), "Violation for Publish to ")
	quoted, _ := strconv.QuotedPrefix(rest)
	subject, _ := strconv.Unquote(quoted)
	return subject
}
