package slot

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// classify turns an error of PostgreSQL, or of connecting to it, into the type that callers
// distinguish. Transient errors, and errors that have such a type already, are returned unchanged. So is an error without a known fix. c
// supplies only the names of the slot and the publications, which may be empty.
func classify(err error, c Config) error {
	var (
		pe    *pgconn.PgError
		typed hinted
	)
	switch {
	case err == nil || errors.As(err, &typed):
		return err
	case errors.As(err, &pe):
		return classifyServer(err, pe, c)
	case tlsTrouble(err):
		return &RefusedError{Check: "TLS", Seen: err.Error(), Fix: hintTLS(err), Err: err}
	}
	return err
}

// classifyServer is classify for pe, which is a part of err. The typed errors come before Transient, which also holds for objectInUse.
// Transient comes before the hints, because a *RefusedError is not transient. If publications disagree, the server does not say which, and
// Changes is blamed before Features.
func classifyServer(err error, pe *pgconn.PgError, c Config) error {
	switch {
	case pe.Code == objectInUse:
		return &ActiveError{Slot: c.Slot, PID: pidIn(pe.Message), Err: err}
	case pe.Code == undefinedObject && pe.File == "slot.c":
		return &MissingSlotError{Slot: c.Slot, Err: err}
	case pe.Code == undefinedObject && names(pe.Message, c.Publication):
		return publicationGone(c.Publication, err)
	case pe.Code == undefinedObject && names(pe.Message, c.Features):
		return fmt.Errorf("%w: %w", ErrFeaturesAbsent, err)
	case pe.Code == undefinedObject && names(pe.Message, c.Changes):
		return fmt.Errorf("%w: %w", ErrChangesAbsent, err)
	case disagrees(pe) && c.Changes != "":
		return fmt.Errorf("%w: %w", ErrChangesAbsent, err)
	case disagrees(pe) && c.Features != "":
		return fmt.Errorf("%w: %w", ErrFeaturesAbsent, err)
	case pe.Code == notInPrerequisiteState && lostText(pe):
		return &LostError{Slot: c.Slot, Reason: pe.Message, Err: err}
	case pe.Code == syntaxError && replicationCommand.MatchString(pe.Message):
		return &RefusedError{Check: "replication connection", Seen: "the server has opened an ordinary session instead", Fix: fixDirect, Err: err}
	case Transient(err):
		return err
	}
	if hint := hintServer(err, pe); hint != "" {
		return &RefusedError{Check: "PostgreSQL", Seen: pe.Message + " (SQLSTATE " + pe.Code + ")", Fix: hint, Err: err}
	}
	return err
}

// replicationCommand matches the first commands on a replication connection. An ordinary session quotes them in a syntax error.
var replicationCommand = regexp.MustCompile(`IDENTIFY_SYSTEM|_REPLICATION_SLOT`)

// disagrees reports whether two of the slot's publications send different columns of a table. The slot can pass with one of them.
func disagrees(pe *pgconn.PgError) bool {
	return pe.Code == featureNotSupported && (pe.Routine == "check_and_init_gencol" || pe.Routine == "pgoutput_column_list_init")
}

// names reports whether a server message contains name as a whole word. The message may be
// translated, with other quotation marks.
func names(message, name string) bool {
	for rest := message; name != ""; {
		before, after, found := strings.Cut(rest, name)
		if !found {
			return false
		}
		last, _ := utf8.DecodeLastRuneInString(before)
		next, _ := utf8.DecodeRuneInString(after)
		if !isWord(last) && !isWord(next) {
			return true
		}
		rest = after
	}
	return false
}

func isWord(r rune) bool { return r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r) }

// publicationGone returns the error of a slot that cannot decode because the publication is missing at its position.
func publicationGone(publication string, err error) error {
	return &DriftError{
		Object: "publication " + publication,
		Seen:   "it does not exist at the slot's position in the WAL",
		Fix: "the publication was dropped, or created after the slot: create it again. If the error remains, " +
			"the source needs a new slot, and tidegate doctor shows how to get one; the rows committed in between are only in the outbox table",
		Err: err,
	}
}

// IsStuck reports whether the server has refused to decode WAL that was written while the publication did not exist. Only a new slot helps.
func IsStuck(err error) bool {
	drift, is := errors.AsType[*DriftError](err)
	return is && errors.As(drift.Err, new(*pgconn.PgError))
}

// lostText reports whether the server has removed WAL that the slot needs. It matches the messages of PostgreSQL 13 to 19.
func lostText(pe *pgconn.PgError) bool {
	for _, text := range []string{
		"cannot read from logical replication slot",
		"can no longer get changes from replication slot",
		"can no longer access replication slot",
	} {
		if strings.Contains(pe.Message, text) {
			return true
		}
	}
	return strings.Contains(pe.Detail, "invalidated")
}

var lastNumber = regexp.MustCompile(`(\d+)\D*$`)

func pidIn(message string) int {
	if m := lastNumber.FindStringSubmatch(message); m != nil {
		pid, _ := strconv.Atoi(m[1])
		return pid
	}
	return 0
}

// Transient reports whether the same call may succeed later without any fix: the server is starting, stopping or
// full, another session holds the slot, or the network failed. A timeout is transient, a cancelled context is not.
func Transient(err error) bool {
	var (
		active  *ActiveError
		typed   hinted
		pe      *pgconn.PgError
		network net.Error
		connect *pgconn.ConnectError
	)
	switch {
	case err == nil || errors.Is(err, context.Canceled):
		return false
	case errors.Is(err, ErrSilent), errors.Is(err, pgsession.ErrStandby), errors.As(err, &active):
		return true
	case errors.As(err, &typed):
		return false
	case errors.As(err, &pe):
		return transientCode(pe.Code) || transientInPooler(pe)
	case tlsTrouble(err):
		return false
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, net.ErrClosed), errors.Is(err, pgconn.ErrConnClosed):
		return true
	}
	return errors.As(err, &network) || errors.As(err, &connect)
}

// transientCode reports whether an SQLSTATE is transient. That holds for connection exceptions, except the protocol violation
// with which poolers answer; for operator intervention; and for insufficient resources, except limits set by configuration. A cancelled
// query and a dropped database are not transient. A slot in use and a read-only server are.
func transientCode(code string) bool {
	switch code {
	case protocolViolation, configurationLimitExceeded, queryCanceled, databaseDropped:
		return false
	case objectInUse, readOnlyTransaction:
		return true
	}
	return strings.HasPrefix(code, "08") || strings.HasPrefix(code, "57P") || strings.HasPrefix(code, "53")
}

// transientInPooler reports whether a pooler has no session to offer for now, or has begun to lead to a standby.
func transientInPooler(pe *pgconn.PgError) bool {
	if pgsession.PoolerIsOut(pe) {
		return true
	}
	return pe.Code == featureNotSupported && strings.Contains(pe.Message, "read-write mode during recovery")
}

// tlsTrouble reports whether TLS negotiation failed for a reason that a retry does not remove. If TLS is optional, the error
// also holds an attempt without TLS on each host, and those attempts decide.
func tlsTrouble(err error) bool {
	if connect := (*pgconn.ConnectError)(nil); errors.As(err, &connect) && tlsOptional(connect.Config) {
		return false
	}
	var (
		authority x509.UnknownAuthorityError
		host      x509.HostnameError
		invalid   x509.CertificateInvalidError
		verify    *tls.CertificateVerificationError
		record    tls.RecordHeaderError
		alert     tls.AlertError
		peer      *net.OpError
	)
	if errors.As(err, &peer) && peer.Op == "remote error" { // an alert from the server
		return true
	}
	switch {
	case errors.As(err, &authority), errors.As(err, &host), errors.As(err, &invalid), errors.As(err, &verify):
		return true // The server's certificate was not accepted.
	case errors.As(err, &record), errors.As(err, &alert):
		return true // The handshake failed.
	}
	return strings.Contains(err.Error(), pgsession.DeclinedTLS)
}

// tlsOptional reports whether pc allows a TCP connection without TLS, as sslmode=prefer and allow do. A Unix socket never has TLS,
// so it says nothing about the mode.
func tlsOptional(pc *pgconn.Config) bool {
	plain := func(f *pgconn.FallbackConfig) bool {
		network, _ := pgconn.NetworkAddress(f.Host, f.Port)
		return network == "tcp" && f.TLSConfig == nil
	}
	return pc != nil && (plain(&pgconn.FallbackConfig{Host: pc.Host, TLSConfig: pc.TLSConfig}) || slices.ContainsFunc(pc.Fallbacks, plain))
}
