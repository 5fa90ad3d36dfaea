package publish

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
)

// requestUserInfo makes the request of Grants, unless it was denied lately.
func (c *Conn) requestUserInfo(ctx context.Context) (*nats.Msg, error) {
	if c.avoids(InfoSubject) {
		return nil, fmt.Errorf("publish to %s: %w", InfoSubject, nats.ErrPermissionViolation)
	}
	ctx, done := c.optional(ctx, InfoSubject)
	defer done()
	ctx, cancel := c.bounded(ctx)
	defer cancel()

	m, err := c.askOwnServer(ctx)
	err = causeOf(ctx, err)
	if errors.Is(err, nats.ErrPermissionViolation) {
		c.noteDenied(InfoSubject)
	}
	return m, err
}

// askOwnServer returns the connected server's answer at InfoSubject. Behind a leaf node the hub answers too, and sometimes first. Its answer
// is about the leaf's link, to which the JetStream API of the hub's domain seems to be denied.
func (c *Conn) askOwnServer(ctx context.Context) (*nats.Msg, error) {
	answers, err := c.nc.SubscribeSync(c.nc.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = answers.Unsubscribe() }() // it fails only on a closed connection
	if err := c.nc.PublishRequest(InfoSubject, answers.Subject, nil); err != nil {
		return nil, err
	}

	for {
		m, err := answers.NextMsgWithContext(ctx)
		if err != nil {
			return nil, err
		}

		var answer struct {
			Server struct {
				ID string `json:"id"`
			} `json:"server"`
		}
		if err := json.Unmarshal(m.Data, &answer); err != nil {
			return nil, err
		}
		if answer.Server.ID == c.nc.ConnectedServerId() {
			return m, nil
		}
	}
}
