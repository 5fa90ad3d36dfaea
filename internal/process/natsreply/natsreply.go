// Package natsreply restores the subjects that older nats-servers cut.
//
// Between servers, a consumer's message travels under the subject of the reader's subscription. Its own subject follows its reply
// subject, after an @. Before 2.10.28, and in 2.11.0 and 2.11.1, the reader's server separates the two at the last @ instead of the
// first, and not at all if the subject ends with one. No byte is lost.
package natsreply

import (
	"strings"

	"github.com/nats-io/nats.go"
)

// ackDots is the number of dots in $JS.ACK.<stream>.<consumer>.<delivered>.<stream sequence>.<consumer sequence>.<time>.<pending>.
// Names may contain an @. They come before that many dots also in the longer form, which has a domain and an account.
const ackDots = 8

// Restore gives a consumer's message the subject and reply subject with which it was sent. inbox is the subject of the subscription
// that has received it. Any other message stays as it is.
func Restore(m *nats.Msg, inbox string) {
	at := separator(m.Reply)
	if at < 0 {
		return
	}
	subject := m.Reply[at+1:]
	if m.Subject != inbox {
		subject += "@" + m.Subject
	}
	m.Subject = subject
	m.Reply = m.Reply[:at]
}

// separator returns the index of the @ that ends the reply subject of a consumer's message, or -1.
func separator(reply string) int {
	if !strings.Contains(reply, "@") || !strings.HasPrefix(reply, "$JS.ACK.") {
		return -1
	}
	dots := 0
	for i, c := range reply {
		if c == '.' {
			dots++
		} else if c == '@' && dots >= ackDots {
			return i
		}
	}
	return -1
}
