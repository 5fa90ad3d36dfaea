package natstier

import (
	"slices"
	"strconv"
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

func TestOneNumberOfReplicasIsChosenForAllStores(t *testing.T) {
	type info = jetstream.AccountInfo
	room := func(size int64, reserved uint64) jetstream.Tier {
		return jetstream.Tier{ReservedStore: reserved, Limits: jetstream.AccountLimits{MaxStore: size}}
	}
	tiers := func(one, three int64) *info {
		return &info{Tiers: map[string]jetstream.Tier{"R1": room(one, 0), "R3": room(three, 0)}}
	}
	exists := func(replicas int, size int64) Store {
		return Store{Existing: &jetstream.StreamConfig{Replicas: replicas, MaxBytes: size}}
	}
	one, two := []Store{{Size: 10}}, []Store{{Size: 30}, {Size: 30}, {}}
	for _, tc := range []struct {
		name    string
		info    *info
		stores  []Store
		servers int
		want    []int // 0 for a store that exists
	}{
		{"configured", nil, []Store{{Replicas: 1}}, 3, []int{1}},
		{"one server", nil, one, 1, []int{1}},
		{"two servers", nil, one, 2, []int{1}},
		{"three servers", nil, one, 3, []int{3}},
		{"hidden servers", nil, one, 0, []int{3}},
		{"room for two copies", &info{Tier: room(25, 0)}, one, 3, []int{1}},
		{"room for all", &info{Tier: room(181, 0)}, two, 3, []int{3, 3, 3}},
		{"room for the first", &info{Tier: room(100, 0)}, two, 3, []int{1, 1, 1}},
		{"a configured number takes room", &info{Tier: room(100, 0)}, []Store{{Size: 10}, {Replicas: 3, Size: 25}}, 3, []int{1, 3}},
		{"the choice of one stays", &info{Tier: room(100, 30)}, []Store{exists(1, 30), {Size: 5}, {}}, 3, []int{0, 1, 1}},
		{"the choice of three stays", &info{Tier: room(181, 30)}, []Store{exists(3, 30), {Size: 30}, {}}, 3, []int{0, 3, 3}},
		{"a single replica leaves the choice", &info{Tier: room(181, 30)}, []Store{exists(1, 30), {Size: 30}}, 3, []int{0, 3}},
		{"each replica that exists takes room", &info{Tier: room(100, 30)}, []Store{exists(3, 30), {Size: 10}}, 3, []int{0, 1}},
		{"foreign streams may have replicas", &info{Tier: room(100, 10)}, []Store{{Size: 22}, {Size: 6}}, 3, []int{1, 1}},
		{"the server judges a single size", &info{Tier: room(100, 40)}, []Store{{Size: 10}, {}}, 3, []int{3, 3}},
		{"no tier for one", tiers(0, 5), one, 3, []int{3}},
		{"a small tier for three", tiers(100, 40), two, 3, []int{1, 1, 1}},
		{"room only in both tiers together", tiers(40, 40), two, 3, []int{3, 1, 3}},
	} {
		stores := slices.Clone(tc.stores)
		for i := range stores {
			stores[i].Name = strconv.Itoa(i)
		}
		plan := Plan(tc.info, stores, tc.servers)
		for i, want := range tc.want {
			if plan[stores[i].Name] != want {
				t.Errorf("%s: the replicas are %v, want %v", tc.name, plan, tc.want)
			}
		}
	}
}
