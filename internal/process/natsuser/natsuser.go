// Package natsuser names the NATS users of tidegate init --nats, and says which of them a refused command needs.
package natsuser

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// The names that tidegate init --nats prints. The bridge's user has another name if nats.user sets one.
const (
	Bridge        = "tidegate"
	Operator      = "tidegate_operator"
	Consumer      = "tidegate_consumer"
	Administrator = "tidegate_admin"
)

// The advice after a refusal. It names the user to log in as, because more permissions for an operator or a consumer could let it publish events.
const (
	NeedsBridge   = "log in to NATS as the bridge's user (" + Bridge + " in tidegate init --nats)"
	NeedsOperator = "log in to NATS as the operator's user (" + Operator + " in tidegate init --nats), or as the bridge's user"
	NeedsConsumer = "log in to NATS as a consumer's user (" + Consumer + " in tidegate init --nats)"

	// BridgeIsRefused is for a permission that only the bridge's user may get.
	BridgeIsRefused = NeedsBridge + ". If that user lacks the permission, " + GrantToBridge

	// AllowOrTry is for a denied subject that NATS may map to an allowed one.
	AllowOrTry = "if NATS maps that subject, its first event ends this warning. Otherwise " + GrantToBridge

	// GrantToBridge says how the bridge's user gets a permission.
	GrantToBridge = "grant it to the bridge's user alone; tidegate init --nats prints all permissions that it needs. " +
		"For a user with a JWT, add --format nsc, run that script, give the bridge the new .creds file, and run nsc push"
)

// MustNotPublish reports whether name is that of the operator's or the consumer's user.
func MustNotPublish(name string) bool { return name == Operator || name == Consumer }

const operatorSuffix = ".operator"

// OperatorInbox returns the prefix for the replies to operators' commands. It lies below the bridge's prefix, so the bridge's
// user may read them too.
func OperatorInbox(bridge string) string {
	if bridge == "" {
		return ""
	}
	return bridge + operatorSuffix
}

// InboxAdvice returns the advice for a user that may not read replies with an inbox prefix.
func InboxAdvice(prefix string) string {
	if strings.HasSuffix(prefix, operatorSuffix) {
		return NeedsOperator
	}
	return BridgeIsRefused
}

// CheckInbox returns the server's refusal if the user of a new connection may not read replies. Each request would then wait for its whole
// timeout. It returns nil if the server does not answer: the first request reports that.
func CheckInbox(ctx context.Context, nc *nats.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	earlier := nc.LastError() // an optional request may have been refused, which stops no command

	// The client subscribes to a subject of this form for its requests. The server sends a refusal before it answers the flush.
	if replies, err := nc.SubscribeSync(nc.NewInbox() + ".*"); err == nil {
		_ = nc.FlushWithContext(ctx)
		_ = replies.Unsubscribe()
	}
	if err := nc.LastError(); errors.Is(err, nats.ErrPermissionViolation) && !errors.Is(err, earlier) {
		return err
	}
	return nil
}
