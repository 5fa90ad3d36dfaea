// Package pgerr tells the errors of PostgreSQL apart by their SQLSTATE.
package pgerr

import (
	"errors"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
)

// These have the names of the appendix "PostgreSQL Error Codes" in its manual.
const (
	FeatureNotSupported          = "0A000"
	UntranslatableCharacter      = "22P05"
	CheckViolation               = "23514"
	DeadlockDetected             = "40P01"
	InsufficientPrivilege        = "42501"
	SyntaxError                  = "42601"
	UndefinedColumn              = "42703"
	UndefinedObject              = "42704"
	DuplicateObject              = "42710"
	UndefinedFunction            = "42883"
	UndefinedTable               = "42P01"
	ObjectNotInPrerequisiteState = "55000"
	ObjectInUse                  = "55006"
	LockNotAvailable             = "55P03" // also after lock_timeout
	QueryCanceled                = "57014" // also after statement_timeout
	UndefinedFile                = "58P01"
	InternalError                = "XX000"
)

// Code returns the SQLSTATE of err, or "" if it is no answer of the server.
func Code(err error) string {
	if answer, ok := errors.AsType[*pgconn.PgError](err); ok {
		return answer.Code
	}
	return ""
}

// Is reports whether the server has answered with one of the codes.
func Is(err error, codes ...string) bool { return slices.Contains(codes, Code(err)) }
