package fitness

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestWhichLimitANewStreamExceeds(t *testing.T) {
	type limits = jetstream.AccountLimits
	// Each account has one stream already, which reserves 40 bytes.
	plain := func(l limits) *jetstream.AccountInfo {
		return &jetstream.AccountInfo{Tier: jetstream.Tier{Streams: 1, ReservedStore: 40, Limits: l}}
	}
	small := plain(limits{MaxStore: 100})
	tiered := &jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{"R3": small.Tier}}
	for _, tc := range []struct {
		name     string
		info     *jetstream.AccountInfo
		replicas int
		// sizes are those of the new streams. want is the result for the last one.
		sizes []int64
		want  Limit
	}{
		{"everything fits if the limits are not known", nil, 5, []int64{1 << 50}, NoLimit},
		{"a limit of -1 is none", plain(limits{MaxStore: -1, MaxStreams: -1, StoreMaxStreamBytes: -1}), 1, []int64{1 << 50}, NoLimit},
		{"the last allowed stream fits", plain(limits{MaxStreams: 2}), 1, []int64{0}, NoLimit},
		{"new streams count with the existing ones", plain(limits{MaxStreams: 2}), 1, []int64{0, 0}, Streams},
		{"a stream may have the largest allowed size", plain(limits{StoreMaxStreamBytes: 10}), 1, []int64{10}, NoLimit},
		{"a larger stream is refused", plain(limits{StoreMaxStreamBytes: 10}), 1, []int64{11}, StreamSize},
		{"a stream may reserve all that is free", small, 1, []int64{60}, NoLimit},
		{"new streams share what is free", small, 1, []int64{30, 31}, Storage},
		{"a stream without max_bytes needs some room", small, 1, []int64{60, 0}, Storage},
		{"without tiers each replica takes storage", small, 3, []int64{21}, Storage},
		{"a tier counts a stream once", tiered, 3, []int64{60}, NoLimit},
		{"an account with tiers allows only their replicas", tiered, 1, []int64{1}, Replicas},
		{"a tier without disk storage allows nothing", &jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{"R1": {}}}, 1, []int64{0}, Replicas},
	} {
		t.Run(tc.name, func(t *testing.T) {
			account := Account{Info: tc.info}
			var got Limit
			var why string
			for _, size := range tc.sizes {
				got, why = account.Reserve(tc.replicas, size)
			}
			if got != tc.want || (why == "") != (got == NoLimit) {
				t.Errorf("limit %d (%q), want %d", got, why, tc.want)
			}
		})
	}
}

func TestTheReplicasOfANewStreamAreForeseen(t *testing.T) {
	room := func(size int64) jetstream.Tier {
		return jetstream.Tier{Limits: jetstream.AccountLimits{MaxStore: size}}
	}
	onlyThree := &jetstream.AccountInfo{Tiers: map[string]jetstream.Tier{"R3": room(100)}}
	for _, tc := range []struct {
		name                      string
		info                      *jetstream.AccountInfo
		configured, servers, want int
	}{
		{"configured", nil, 1, 3, 1},
		{"one server", nil, 0, 1, 1},
		{"two servers", nil, 0, 2, 1},
		{"three servers", nil, 0, 3, 3},
		{"hidden servers", nil, 0, 0, 3},
		{"room for two copies", &jetstream.AccountInfo{Tier: room(25)}, 0, 3, 1},
		{"no tier for one", onlyThree, 0, 3, 3},
	} {
		account := Account{Info: tc.info}
		if got := account.ReplicasFor(tc.configured, 10, tc.servers); got != tc.want {
			t.Errorf("%s: %d replicas, want %d", tc.name, got, tc.want)
		}
	}
}
