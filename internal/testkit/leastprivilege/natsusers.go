package leastprivilege

import (
	"fmt"
	"regexp"

	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
)

// WithAllNATSUsers returns a server's file for the output of init --nats. It adds the optional users as that output says. The password of
// each user is the user's default name.
func WithAllNATSUsers(printed string) string {
	passwords := fmt.Sprintf("TIDEGATE_NATS_PASSWORD: %s\nTIDEGATE_OPERATOR_PASSWORD: %s\nTIDEGATE_CONSUMER_PASSWORD: %s\nTIDEGATE_ADMIN_PASSWORD: %s\n",
		natsuser.Bridge, natsuser.Operator, natsuser.Consumer, natsuser.Administrator)
	return passwords + regexp.MustCompile(`(?m)^##`).ReplaceAllString(printed, "")
}
