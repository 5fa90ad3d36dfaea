// Package natstier knows which numbers of replicas a NATS account allows, and has room for. In operator mode, an account can have its limits
// by tier: R1 for all that has one replica, R3 for all that has three. It can then create no stream, bucket or consumer with another number.
package natstier

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"
)

// Code is the error code with which JetStream refuses a number of replicas that has no tier.
const Code = 10120

// SafeReplicas is the number of replicas with which a stream outlasts the loss of one server.
const SafeReplicas = 3

// IsMissing reports whether JetStream has refused a request for lack of a tier.
func IsMissing(err error) bool {
	refusal, is := errors.AsType[*jetstream.APIError](err)
	return is && refusal.ErrorCode == Code
}

// Allows reports whether an account may store files with a number of replicas. One without tiers may, and so may nil, whose limits are not
// known. The server also lists a tier that was removed while it is in use, with limits of 0.
func Allows(account *jetstream.AccountInfo, replicas int) bool {
	if account == nil || len(account.Tiers) == 0 {
		return true
	}
	return account.Tiers[fmt.Sprint("R", replicas)].Limits.MaxStore != 0
}

// Choose returns the number of replicas to advise for an account, or 0 if no number works. standsAlone means that JetStream runs on one
// server, outside a cluster.
func Choose(account *jetstream.AccountInfo, standsAlone bool) int {
	candidates := []int{SafeReplicas, 1, 5, 4, 2}
	if standsAlone {
		candidates = []int{1}
	}

	for _, replicas := range candidates {
		if Allows(account, replicas) {
			return replicas
		}
	}
	return 0
}

// Lacks says that an account does not allow a number of replicas.
func Lacks(replicas int) string {
	return fmt.Sprintf("the account allows no streams with replicas: %d", replicas)
}

// Add returns the advice to give an account a tier.
func Add(replicas int) string {
	return fmt.Sprintf("ask the account's owner for a tier R%d with disk storage: nsc edit account --js-tier %[1]d --js-disk-storage SIZE, and nsc push", replicas)
}

// Advice returns what to do about a new stream or bucket whose number of replicas has no tier.
func Advice(account *jetstream.AccountInfo, standsAlone bool) string {
	if replicas := Choose(account, standsAlone); replicas > 0 {
		return fmt.Sprintf("set streams[].replicas to %d, for which the account has a tier", replicas)
	}
	return Add(1)
}

// CreateReader creates a consumer without acknowledgements, whose state is in memory. That state counts towards no storage limit, so the
// account needs no memory. The consumer has one replica, or as many as its stream if the account has no tier for one.
func CreateReader(ctx context.Context, js jetstream.JetStream, stream string, config jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	config.AckPolicy = jetstream.AckNonePolicy
	config.MemoryStorage = true
	config.Replicas = 1
	consumer, err := js.CreateConsumer(ctx, stream, config)
	if !IsMissing(err) {
		return consumer, err
	}

	// The number has to be named: 0 means one replica for a consumer that is not durable.
	of, err := js.Stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	config.Replicas = of.CachedInfo().Config.Replicas
	return js.CreateConsumer(ctx, stream, config)
}
