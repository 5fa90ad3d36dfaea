package inbox

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/nats-io/nats.go/jetstream"
)

var (
	// errTakenOver means that this instance is no longer the active one.
	errTakenOver = errors.New("another instance has taken over, or PostgreSQL was restarted or restored")
	errChanged   = errors.New("the stream was created again or restored")
	errSilent    = errors.New("NATS sends neither messages nor heartbeats")
	errGap       = errors.New("a message was lost between NATS and this consumer")
	errReadOnly  = errors.New("PostgreSQL is a standby or read-only, as after a switchover or with a full disk")
)

// The SQLSTATEs with which PostgreSQL refuses to write.
const (
	readOnlyTransaction = "25006"
	featureNotSupported = "0A000"
)

// configError is an error that only an operator can correct.
type configError struct {
	err  error
	hint string
}

func (e *configError) Error() string { return e.err.Error() + ": " + e.hint }
func (e *configError) Unwrap() error { return e.err }

// explain returns the error with a hint if trying again cannot help, and otherwise nil. So callers also use it to decide whether to retry.
func explain(err error) error {
	var known *configError
	if errors.As(err, &known) {
		return err
	}
	if outsideEncoding(err) { // the text of events is made to fit
		return &configError{err, "use a Config.Name and a Config.Stream that the database's encoding can store, and the same client_encoding at every start"}
	}
	switch state := sqlState(err); state {
	case "42P01", "3F000", "42703": // no such table, schema or column
		return &configError{err, "create the consumer's tables in this database with inbox.Schema"}
	case "42501":
		return &configError{err, "GRANT USAGE ON SCHEMA tidegate_inbox TO <role>; GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA tidegate_inbox TO <role>"}
	}
	return nil
}

// outsideEncoding reports whether PostgreSQL has refused a character or a sequence of bytes.
func outsideEncoding(err error) bool { return sqlState(err) == "22P05" || sqlState(err) == "22021" }

// sqlState returns the SQLSTATE of a PostgreSQL error, with any driver, or "".
func sqlState(err error) string {
	var state interface{ SQLState() string }
	if errors.As(err, &state) {
		return state.SQLState()
	}
	var fields interface{ Field(code byte) string } // Bun's pgdriver
	if errors.As(err, &fields) {
		return fields.Field('C')
	}
	return ""
}

// checkStream returns an error for a stream that cannot be read as a log.
func checkStream(info *jetstream.StreamInfo) error {
	if info.Config.Retention == jetstream.LimitsPolicy {
		return nil
	}
	return &configError{
		fmt.Errorf("stream %s has %s retention, which deletes messages that others have acknowledged", info.Config.Name, info.Config.Retention),
		"use a stream with limits retention; another stream can source from this one",
	}
}

const inactiveThresholdExceeded jetstream.ErrorCode = 10153

// checkRefusal returns err with a hint if NATS will never create a JetStream consumer with this configuration.
func checkRefusal(err error) error {
	var refused *jetstream.APIError
	if !errors.As(err, &refused) || refused.Code != http.StatusBadRequest || errors.Is(err, jetstream.ErrMaximumConsumersLimit) { // others may end
		return err
	}
	if refused.ErrorCode == inactiveThresholdExceeded { // the next start reads the stream's new limit
		return err
	}
	return &configError{err, "correct Config.Subjects: no two of them may match the same message"}
}
