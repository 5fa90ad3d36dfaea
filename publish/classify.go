package publish

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
)

// Class is how the bridge has to react to an error.
type Class uint8

// Classes of errors.
const (
	Transient  Class = iota // retry without a limit: there is no number of max attempts
	Poison                  // the row can never be stored
	Fatal                   // stop and report the error
	NotCovered              // the stream no longer accepts the subject: drift
)

// Reasons for errors and retries. The set is small and fixed, so that a reason can be the label of a metric.
const (
	ReasonNoResponders       = "no_responders"
	ReasonTimeout            = "timeout"
	ReasonDisconnected       = "disconnected"
	ReasonStreamFull         = "stream_full"
	ReasonDuplicateInProcess = "duplicate_in_process"
	ReasonTooManyRequests    = "too_many_requests"
	ReasonUnavailable        = "unavailable"
	ReasonBatch              = "batch_refused"
	ReasonStale              = "stale" // an outcome has been unknown for too long to rely on the duplicate window
	ReasonTooLarge           = "too_large"
	ReasonNotCovered         = "not_covered"
	ReasonRefused            = "refused"
	ReasonPermission         = "permission"
	ReasonLost               = "lost"
	ReasonUnexpected         = "unexpected"
)

// Error codes of the JetStream API.
const (
	codeAccountResources            = 10002
	codeNoPeers                     = 10005
	codeUnavailable                 = 10008
	codeServerResources             = 10023
	codeMessageTooLarge             = 10054
	codeSubjectOverlap              = 10065
	codeNotEnabledForAccount        = 10039
	codeStoreFailed                 = 10077
	codeDuplicateInProcess          = 10158
	codeTooManyRequests             = 10167
	codeWrongLastSequence           = 10071
	codeWrongLastSequenceReplicated = 10164
	codeNoMessage                   = 10037
	codeReplicasNeedCluster         = 10074
	codeMaxConsumers                = 10026
	codeMaxStreams                  = 10027
	codeNoStorage                   = 10047
	codeMaxBytesRequired            = 10113
	codeMaxBytesTooHigh             = 10122
	codeInactiveThreshold           = 10153
)

// ErrNotAck means that the reply to a published message is neither a stream's acknowledgement nor its refusal.
var ErrNotAck = errors.New("read acknowledgement")

// Classify returns the class and the reason of an error of this package or of the NATS client. An unknown error is Fatal, and so is nil. If
// err wraps several errors, the first case decides: an interrupted read is Transient even if its cause is not.
func Classify(err error) (c Class, reason string) {
	var (
		refused    *AckError
		api        *jetstream.APIError
		limit      *LimitError
		notCovered *NotCoveredError
		stream     *StreamError
	)
	switch {
	case isVerdict(err):
		return Fatal, ReasonLost
	case errors.Is(err, errIncomplete):
		return Transient, ReasonUnavailable
	case errors.As(err, &refused):
		return classifyCode(refused.Code, refused.ErrCode)
	case errors.As(err, &api) && lacksStorage(api):
		return Transient, ReasonStreamFull
	case errors.As(err, &api):
		return classifyCode(api.Code, int(api.ErrorCode))
	case errors.As(err, &limit):
		return Poison, ReasonTooLarge
	case errors.As(err, &notCovered):
		return NotCovered, ReasonNotCovered
	case errors.As(err, &stream) && stream.Err == nil:
		return Fatal, ReasonRefused
	}
	return classifyClient(err)
}

// isVerdict reports whether err is a finding about stored messages. A retry would not change it.
func isVerdict(err error) bool {
	var (
		lost    *LostError
		point   *LostCheckpointError
		stolen  *ConflictError
		foreign *ForeignAckError
		forged  *ForgedAckError
	)
	return errors.As(err, &lost) || errors.As(err, &point) || errors.As(err, &stolen) || errors.As(err, &foreign) ||
		errors.As(err, &forged)
}

// classifyCode classifies a refusal of JetStream. errCode is its specific error code and decides first. code is its HTTP-like status.
func classifyCode(code, errCode int) (Class, string) {
	switch errCode {
	case codeStoreFailed, codeAccountResources, codeServerResources:
		return Transient, ReasonStreamFull
	case codeDuplicateInProcess:
		return Transient, ReasonDuplicateInProcess
	case codeTooManyRequests:
		return Transient, ReasonTooManyRequests
	case codeMessageTooLarge:
		return Poison, ReasonTooLarge
	case codeNoPeers: // a 400, but other servers of the cluster may still be starting
		return Transient, ReasonUnavailable
	case codeNotEnabledForAccount, codeReplicasNeedCluster: // a 503 and a 500, but a retry does not help
		return Fatal, ReasonRefused
	}
	if code >= 500 || code == 408 || code == 429 {
		return Transient, ReasonUnavailable
	}
	return Fatal, ReasonRefused
}

// classifyClient classifies an error of the NATS client or the network. The first two cases also match net.Error, so they must come before
// it.
func classifyClient(err error) (Class, string) {
	var (
		network net.Error
		file    *fs.PathError
		peer    *net.OpError
	)
	switch {
	case errors.As(err, &peer) && peer.Op == "remote error": // a TLS alert: the server rejected our certificate
		return Fatal, ReasonPermission
	case errors.As(err, &file): // before net.Error, which its cause implements too
		return Fatal, ReasonRefused
	case isAny(err, nats.ErrMaxPayload, nats.ErrBadSubject, nats.ErrBadHeaderMsg):
		return Poison, ReasonTooLarge
	case isAny(err, nats.ErrPermissionViolation, nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked,
		nats.ErrAccountAuthExpired, nats.ErrHeadersNotSupported):
		return Fatal, ReasonPermission
	case isAny(err, nats.ErrNoResponders, jetstream.ErrNoStreamResponse):
		return Transient, ReasonNoResponders
	case isAny(err, nats.ErrTimeout, context.DeadlineExceeded), natsfault.IsSlowLogin(err):
		return Transient, ReasonTimeout
	case natsfault.Of(err) == natsfault.ConnectionLimit:
		return Transient, ReasonDisconnected
	case isAny(err, nats.ErrConnectionClosed, nats.ErrConnectionReconnecting, nats.ErrDisconnected, nats.ErrReconnectBufExceeded,
		nats.ErrNoServers, nats.ErrStaleConnection, io.EOF, io.ErrUnexpectedEOF, net.ErrClosed):
		return Transient, ReasonDisconnected
	case errors.As(err, &network):
		return Transient, ReasonDisconnected
	}
	return Fatal, ReasonUnexpected
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// IsStreamFull reports whether a limit of the stream, the account or the server has refused a message.
func IsStreamFull(err error) bool {
	_, reason := Classify(err)
	return reason == ReasonStreamFull
}
