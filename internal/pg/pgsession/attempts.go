package pgsession

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// DeclinedTLS is pgconn's message for a server without TLS. That error has no type of its own.
const DeclinedTLS = "server refused TLS connection"

// Decisive shortens the error of a failed connection to one line, with the attempts that decided. With sslmode=prefer, which is the
// default, pgx tries each address with TLS and without, and joins the errors. The attempt that the server declines then hides why the
// other one failed. errors.As finds the decisive errors first, and still finds all others. Any other error is returned unchanged.
func Decisive(err error) error {
	var (
		connect *pgconn.ConnectError
		joined  interface{ Unwrap() []error }
	)
	if errors.As(err, new(*shortenedError)) {
		return err
	}
	hasSeveralAttempts := errors.As(err, &connect) && errors.As(connect, &joined) && len(joined.Unwrap()) > 1
	if !hasSeveralAttempts {
		return err
	}

	var kept []error
	var texts []string
	for _, attempt := range joined.Unwrap() {
		supersedes := func(other error) bool {
			return addressOf(other) == addressOf(attempt) && isSupersededBy(attempt, other)
		}
		if !slices.ContainsFunc(joined.Unwrap(), supersedes) && !slices.Contains(texts, attempt.Error()) {
			kept, texts = append(kept, attempt), append(texts, attempt.Error())
		}
	}

	short := fmt.Sprintf("failed to connect to `user=%s database=%s`: %s", connect.Config.User, connect.Config.Database, strings.Join(texts, "; "))
	return &shortenedError{strings.Replace(err.Error(), connect.Error(), short, 1), append(kept, err)}
}

// isSupersededBy reports whether an attempt says only that the server wants the other kind of connection, which has come further.
func isSupersededBy(attempt, other error) bool {
	if strings.Contains(attempt.Error(), DeclinedTLS) {
		return !strings.Contains(other.Error(), DeclinedTLS)
	}
	var refusal, answer *pgconn.PgError
	stoppedByHBA := errors.As(attempt, &refusal) && byHBA(refusal)
	otherPassedHBA := errors.As(other, &answer) && !byHBA(answer)
	return stoppedByHBA && otherPassedHBA
}

// byHBA reports whether pg_hba.conf does not admit the connection. Translated messages name the file too.
func byHBA(e *pgconn.PgError) bool {
	return e.Code == "28000" && strings.Contains(e.Message, "pg_hba.conf")
}

// LoginAdvice returns what to check if the server refuses the role or its password, and "" for any other error. elsewhere names the
// other place where they may be.
func LoginAdvice(e *pgconn.PgError, elsewhere string) string {
	switch {
	case e.Code == "28P01":
		return "check user and password in postgres.url, or in " + elsewhere
	case e.Code == "28000" && !byHBA(e) && !strings.Contains(e.Message, "client certificate"):
		return "check the role in postgres.url: CREATE ROLE gives no LOGIN by default"
	}
	return ""
}

// addressOf returns the address with which pgconn begins the error of an attempt.
func addressOf(attempt error) string {
	address, _, _ := strings.Cut(attempt.Error(), " (")
	return address
}

type shortenedError struct {
	text   string
	causes []error
}

func (e *shortenedError) Error() string   { return e.text }
func (e *shortenedError) Unwrap() []error { return e.causes }

// OneLine returns an error of pgx in this program's style: pgx writes a line for each attempt to connect.
func OneLine(err error) error {
	text := strings.Join(strings.Fields(Decisive(err).Error()), " ")
	return errors.New(strings.ReplaceAll(text, "failed to connect", "connect"))
}

// IsFull reports whether PostgreSQL has refused a connection because a limit of the role, the database or the server is reached.
func IsFull(err error) bool {
	refusal, is := errors.AsType[*pgconn.PgError](err)
	return is && refusal.Code == "53300"
}
