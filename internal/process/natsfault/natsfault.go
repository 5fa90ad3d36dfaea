// Package natsfault names why NATS fails. The log, status, the monitor, doctor and the console all take the title and the step from here.
package natsfault

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"io/fs"
	"net"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/certfault"
)

// Fault is why NATS fails, or "" if that is not known. The values are served in JSON, so a newer bridge may send others.
type Fault string

// The faults of a connection.
const (
	NoAnswer             Fault = "no_answer"
	ExpiredCertificate         = Fault(certfault.Expired)
	UntrustedCertificate       = Fault(certfault.Untrusted)
	CertificateName            = Fault(certfault.OtherName)
	ClientExpired              = Fault(certfault.ClientExpired)
	ClientRejected             = Fault(certfault.ClientRejected)
	TLSMismatch          Fault = "tls_mismatch"
	TLSFirst             Fault = "tls_first"
	Login                Fault = "login"
	LongLogin            Fault = "long_login"
	ConnectionLimit      Fault = "connection_limit"
)

// The faults of a request.
const (
	Subject            Fault = "subject"
	NoHub              Fault = "no_hub"
	NoQuorum           Fault = "no_quorum"
	NoJetStream        Fault = "no_jetstream"
	NoAccountJetStream Fault = "no_account_jetstream"
	// OldServer is a stream that the server keeps offline, because it or one of its consumers has a setting of a newer version.
	OldServer Fault = "old_server"
	// Unanswered is a request without an answer. Its error alone does not show which other fault is behind it: see At and Probe.
	Unanswered Fault = "unanswered"
)

// Error codes of the JetStream API.
const (
	codeNoLeader      = 10008
	codeStreamOffline = 10118
	codeUnsupported   = 10194
)

// The client has no variables for these answers to a login. Its error for an answer is any error with the same text in lower case.
var (
	errSlowLogin      = errors.New("nats: authentication timeout")
	errLongLine       = errors.New("nats: maximum control line exceeded")
	errMaxConnections = errors.New("nats: " + nats.MAX_CONNECTIONS_ERR)
)

// Of returns the fault that an error of the NATS client shows. Errors of a file and of TLS are also errors of the network, so they come first.
func Of(err error) Fault {
	if known, is := errors.AsType[*marked](err); is {
		return known.fault
	}
	if fault := certfault.Of(err); fault != "" {
		return Fault(fault)
	}

	switch {
	case errors.As(err, new(*fs.PathError)):
		return ""
	case isAny(err, nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked, nats.ErrAccountAuthExpired):
		return Login
	case errors.Is(err, errLongLine):
		return LongLogin
	case errors.Is(err, nats.ErrPermissionViolation):
		return Subject
	case isAny(err, nats.ErrSecureConnWanted, nats.ErrSecureConnRequired):
		return TLSMismatch
	case errors.As(err, new(tls.RecordHeaderError)):
		return TLSFirst
	case isAny(err, errMaxConnections, nats.ErrMaxConnectionsExceeded, nats.ErrMaxAccountConnectionsExceeded):
		return ConnectionLimit
	case errors.Is(err, jetstream.ErrJetStreamNotEnabledForAccount):
		return NoAccountJetStream
	case errors.Is(err, jetstream.ErrJetStreamNotEnabled):
		return NoJetStream
	case hasCode(err, codeNoLeader, codeStreamOffline):
		return NoQuorum
	case hasCode(err, codeUnsupported):
		return OldServer
	case isDisconnected(err):
		return NoAnswer
	case isAny(err, nats.ErrNoResponders, jetstream.ErrNoStreamResponse, context.DeadlineExceeded):
		return Unanswered
	case errors.As(err, new(net.Error)): // after context.DeadlineExceeded, which is one too
		return NoAnswer
	}
	return ""
}

// IsSlowLogin reports whether the server has given up waiting for the login.
func IsSlowLogin(err error) bool { return errors.Is(err, errSlowLogin) }

func hasCode(err error, codes ...jetstream.ErrorCode) bool {
	api, is := errors.AsType[*jetstream.APIError](err)
	return is && slices.Contains(codes, api.ErrorCode)
}

func isDisconnected(err error) bool {
	return errors.As(err, new(*net.OpError)) || isAny(err, nats.ErrNoServers, nats.ErrTimeout, errSlowLogin, nats.ErrConnectionClosed,
		nats.ErrConnectionReconnecting, nats.ErrDisconnected, nats.ErrReconnectBufExceeded, nats.ErrStaleConnection,
		io.EOF, io.ErrUnexpectedEOF, net.ErrClosed)
}

func isAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}

// Mark returns err, with the same text, for which Of returns a fault that the caller knows from elsewhere.
func Mark(err error, fault Fault) error { return &marked{err, fault} }

type marked struct {
	error
	fault Fault
}

func (m *marked) Unwrap() error { return m.error }
