package leastprivilege

import (
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
)

// WithAllNATSUsers returns a server's file for the output of init --nats. It adds the optional users as that output says. The password of
// each user is the user's default name.
func WithAllNATSUsers(printed string) string {
	passwords := strings.NewReplacer(
		"$TIDEGATE_NATS_PASSWORD", natsuser.Bridge, "$TIDEGATE_OPERATOR_PASSWORD", natsuser.Operator,
		"$TIDEGATE_CONSUMER_PASSWORD", natsuser.Consumer, "$TIDEGATE_ADMIN_PASSWORD", natsuser.Administrator,
	)
	return passwords.Replace(regexp.MustCompile(`(?m)^##`).ReplaceAllString(printed, ""))
}
