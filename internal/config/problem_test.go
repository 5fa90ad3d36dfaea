package config_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func TestProblemsIncludeKeyValueOriginAndFix(t *testing.T) {
	const two = "streams: [{name: A}, {name: B}]\n"
	tests := []struct {
		name, yaml string
		environ    []string
		want       []string // "problem -> fix", in order
	}{
		{"unknown key", "slot:\n  nmae: x\n", nil, []string{"slot.nmae (tidegate.yaml:2): is not a configuration key -> did you mean slot.name?"}},
		{"key in the wrong group", "\nheartbeat_interval: 5s\n", nil, []string{"heartbeat_interval (tidegate.yaml:2): is not a configuration key -> did you mean slot.heartbeat_interval?"}},
		{"misspelt group", "postgre: {url: ''}", nil, []string{"postgre (tidegate.yaml:1): is not a configuration key -> did you mean postgres?"}},
		{"unknown key in a list", "outboxes:\n- tabel: public.outbox\n  table: public.outbox", nil, []string{"outboxes[0].tabel (tidegate.yaml:2): is not a configuration key -> did you mean outboxes[].table?"}},
		{"key that an earlier release knew", "park: {order: hold}", nil, []string{"park.order (tidegate.yaml:1): is not a configuration key"}},
		{"no similar key", "colour: blue", nil, []string{"colour (tidegate.yaml:1): is not a configuration key -> remove it; docs/configuration.md lists every key"}},
		{"variable without its group", "", []string{"TIDEGATE_NOTIFY_URL=x"}, []string{"TIDEGATE_NOTIFY_URL (environment): is not a configuration key -> did you mean TIDEGATE_MONITOR_NOTIFY_URL?"}},
		{"unknown variable", "", []string{"TIDEGATE_SLOT_NAM=x"}, []string{"TIDEGATE_SLOT_NAM (environment): is not a configuration key -> did you mean TIDEGATE_SLOT_NAME?"}},
		{"list variable", "", []string{"TIDEGATE_STREAMS=OUTBOX"}, []string{`streams = OUTBOX (environment TIDEGATE_STREAMS): is not a JSON list -> write it like [{"name": "OUTBOX"}]`}},
		{"value in place of keys", "slot: tidegate", nil, []string{"slot = tidegate (tidegate.yaml:1): is a value where keys are expected -> write keys below it, such as create"}},
		{"keys in place of a value", "log: {level: {a: b}}", nil, []string{"log.level = map[a:b] (tidegate.yaml:1): takes one value -> write the value after the key, in quotes if it begins with { or ["}},
		{"not a list", "streams: {name: A}", nil, []string{"streams = map[name:A] (tidegate.yaml:1): is not a list -> write one item per line, each after a dash"}},
		{"syntax", "slot:\n\tname: x", nil, []string{"(tidegate.yaml): line 2: is indented with a tab or a no-break space, and YAML allows only spaces -> fix the YAML"}},
		{"secret read as an alias", "nats: {token: *hunter2}", nil, []string{"unknown anchor ***** referenced -> fix the YAML"}},
		{"secret read as a tagged value", "nats: {token: !!int postgres}", nil, []string{"cannot decode !!str ***** as a !!int"}},
		{"answer beside its question", "slot:\n  snapshot: !choose\n  snapshot: skip", nil, []string{"already defined at line 2 -> delete the line with !choose"}},
		{"duplicate key", "slot: {name: a}\nslot: {name: b}", nil, []string{"already defined at line 1"}},
		{"two documents", "slot: {name: a}\n---\nslot: {name: b}", nil, []string{"contains more than one YAML document"}},
		{"list at the top", "- slot", nil, []string{"has no keys at the top level"}},

		{"duration", "publish: {ack_timeout: 5}", nil, []string{"publish.ack_timeout = 5 (tidegate.yaml:1): is not a duration -> write it like 500ms, 10s, 5m, 12h or 7d"}},
		{"size", "publish: {max_row: 16 megs}", nil, []string{"publish.max_row = 16 megs (tidegate.yaml:1): is not a size -> write it like 512KiB, 64MiB or 2GiB"}},
		{"size beyond 64 bits", "publish: {max_in_flight_bytes: 9223372036854775807TiB}", nil, []string{"is too large a size"}},
		{"number", "publish: {max_in_flight: many}", nil, []string{"is not a whole number"}},
		{"boolean", "slot: {create: maybe}", nil, []string{"slot.create = maybe (tidegate.yaml:1): is neither true nor false -> write true or false"}},
		{"number for text", "nats: {user: 0123}", nil, []string{"nats.user = 123 (tidegate.yaml:1): is not text -> put it in quotes"}},
		{"choice", "log: {level: wran}", nil, []string{"log.level = wran (tidegate.yaml:1): is not allowed -> write debug, info, warn or error; did you mean warn?"}},
		{"choice that includes empty", "slot: {snapshot: all}", nil, []string{`slot.snapshot = all (tidegate.yaml:1): is not allowed -> write "", publish or skip`}},

		{"features publication", "slot: {publication: p, features_publication: p}", nil, []string{"slot.features_publication = p (tidegate.yaml:1): is the same as slot.publication, which publishes only inserts -> write another name, or remove the key for the default"}},
		{"no features publication", "slot: {features_publication: ''}\noutboxes: [{table: public.f, kind: feature, geometry: wal, feature: {table: public.features}}]", nil, []string{"is empty, and an outbox has geometry: wal"}},
		{"long features publication", "slot: {publication: " + strings.Repeat("p", 60) + "}\noutboxes: [{table: public.f, kind: feature, geometry: wal, feature: {table: public.features}}]", nil, []string{"_features (default, from slot.publication): is longer than 63 bytes"}},

		{"retention shorter than the stream's max_age", "retention: {keep: 24h}\nstreams: [{name: OUTBOX, max_age: 168h}]", nil, []string{
			"retention.keep = 24h (tidegate.yaml:1): is less than streams[0].max_age (168h) plus 24h -> write at least 192h, or lower streams[0].max_age",
		}},
		{"short retention without a max_age", "retention: {keep: 191h}", nil, []string{
			"retention.keep = 191h (tidegate.yaml:1): is less than 192h, and streams[0].max_age is not set -> write at least 192h, or set streams[0].max_age to at least 24h less than retention.keep",
		}},
		{"no replica", "streams: [{name: OUTBOX, replicas: 0}]", nil, []string{"streams[0].replicas = 0 (tidegate.yaml:1): is not between 1 and 5 -> write 1, or 3 on a cluster"}},
		{"duplicate window longer than max_age", "streams:\n- name: OUTBOX\n  max_age: 1m\n", nil, []string{
			"streams[0].duplicate_window = 2m (default): is more than streams[0].max_age (1m) -> raise streams[0].max_age, or lower streams[0].duplicate_window",
		}},
		{"row larger than the memory budget", "publish: {max_row: 65MiB}", nil, []string{
			"publish.max_row = 65MiB (tidegate.yaml:1): is more than publish.max_in_flight_bytes (64MiB) -> raise publish.max_in_flight_bytes, or lower publish.max_row",
		}},
		{"unknown stream", "outboxes: [{table: public.a, stream: OUTBOXX}]", nil, []string{
			"streams[0].name = OUTBOX (default): is not used by any outbox -> remove the stream, or name it in the outbox that publishes to it",
			"outboxes[0].stream = OUTBOXX (tidegate.yaml:1): is not the name of a stream under streams -> write the name of a stream that is listed under streams; did you mean OUTBOX?",
		}},
		{"several streams, none named", two + "outboxes: [{table: public.a, stream: A}, {table: public.b}, {table: public.c, stream: B}]", nil, []string{"outboxes[1].stream (default): is missing, and there are several streams"}},
		{"duplicate stream", "streams: [{name: A}, {name: A}]\noutboxes: [{table: public.a, stream: A}]", nil, []string{"streams[1].name = A (tidegate.yaml:1): is also the name of streams[0] -> give every stream a name of its own"}},
		{"stream name", "streams: [{name: a.b}]", nil, []string{"streams[0].name = a.b (tidegate.yaml:1): contains a character that JetStream does not allow in stream names -> use letters, digits, _ and -"}},
		{"replicas", "streams: [{name: OUTBOX, replicas: 6}]", nil, []string{"streams[0].replicas = 6 (tidegate.yaml:1): is not between 1 and 5 -> write 1, or 3 on a cluster"}},
		{"no streams", "streams: []", nil, []string{"streams (tidegate.yaml:1): is an empty list -> write a stream"}},
		{"no outboxes", "outboxes: []", nil, []string{"outboxes (tidegate.yaml:1): is an empty list -> write an outbox"}},
		{"duplicate table", "outboxes: [{table: public.a}, {table: public.a}]", nil, []string{"outboxes[1].table = public.a (tidegate.yaml:1): is also the table of outboxes[0] -> keep only one of them"}},
		{"nothing to replay from", "slot: {on_lost: replay}\noutboxes: [{table: public.a, rows: deleted}]", nil, []string{"slot.on_lost = replay (tidegate.yaml:1): is replay, and outboxes[0].rows is deleted: there is nothing to replay from -> write slot.on_lost: stop"}},
		{"table without schema", "outboxes: [{table: outbox}]", nil, []string{"outboxes[0].table = outbox (tidegate.yaml:1): has no schema -> write public.outbox, or the schema that contains it"}},
		{"table with quotes", `outboxes: [{table: 'public."Outbox"'}]`, nil, []string{"contains quotes -> write the names as they are stored, without quotes"}},
		{"table missing", "outboxes: [{kind: event}]", nil, []string{"outboxes[0].table (default): is missing -> write it as schema.table"}},
		{"feature table missing", "outboxes:\n- table: public.f\n  kind: feature\n", nil, []string{"outboxes[0].feature.table (default): is missing, and outboxes[0].kind is feature -> write the features' table as schema.table, such as public.features"}},
		{"feature keys of an event", "outboxes: [{table: public.a, h3_resolution: 9}]", nil, []string{"outboxes[0].h3_resolution = 9 (tidegate.yaml:1): is for kind feature, and this outbox is of kind event -> remove it, or write outboxes[0].kind: feature"}},
		{"h3 resolution", "outboxes: [{table: public.f, kind: feature, h3_resolution: 16, feature: {table: public.features}}]", nil, []string{"outboxes[0].h3_resolution = 16 (tidegate.yaml:1): is not between 0 and 15"}},
		{"tiles", "outboxes: [{table: public.f, kind: feature, tiles: {zooms: [14, 12], max: 0}, feature: {table: public.features}}]", nil, []string{
			"outboxes[0].tiles.zooms = [14 12] (tidegate.yaml:1): are not ascending zooms from 0 to 24 -> write them like [12, 14]",
			"outboxes[0].tiles.max = 0 (tidegate.yaml:1): is not between 1 and 1000",
		}},
		{"zooms that are not numbers", "outboxes: [{table: public.f, kind: feature, tiles: {zooms: [z12]}, feature: {table: public.features}}]", nil, []string{"outboxes[0].tiles.zooms = [z12] (tidegate.yaml:1): is not a list of whole numbers -> write it like [12, 14]"}},
		{"one zoom without brackets", "outboxes: [{table: public.f, kind: feature, tiles: {zooms: 12}, feature: {table: public.features}}]", nil, []string{"outboxes[0].tiles.zooms = 12 (tidegate.yaml:1): is not a list"}},
		{"feature key that is not a name", "outboxes: [{table: public.f, kind: feature, feature: {table: public.features, id: [tenant, [5]]}}]", nil, []string{"outboxes[0].feature.id = [tenant [5]] (tidegate.yaml:1): is neither a name nor a list of names -> write it like id, or like [tenant, number]; put a number, a date, true, false or null in quotes"}},
		{"empty feature key", "outboxes: [{table: public.f, kind: feature, feature: {table: public.features, id: []}}]", nil, []string{"outboxes[0].feature.id = [] (tidegate.yaml:1): is empty -> write the name of the key's column"}},
		{"tiles of an event", "outboxes: [{table: public.a, tiles: {zooms: [12]}}]", nil, []string{"outboxes[0].tiles.zooms = [12] (tidegate.yaml:1): is for kind feature"}},
		{"columns of the other kind", "outboxes: [{table: public.a, columns: {feature_id: f}}]", nil, []string{"outboxes[0].columns.feature_id = f (tidegate.yaml:1): is not for kind event -> remove it"}},
		{"required column unmapped", `outboxes: [{table: public.a, columns: {payload: ""}}]`, nil, []string{"outboxes[0].columns.payload (tidegate.yaml:1): is unmapped, but outboxes of kind event need it -> write the column's name, or remove the key for payload"}},
		{"subject", "outboxes: [{table: public.a, subject: 'a..b'}]", nil, []string{"outboxes[0].subject = a..b (tidegate.yaml:1): is not a valid subject: empty token: leading, trailing or double dot -> fix the template, or remove the key for the default"}},
		{"subject token", "outboxes: [{table: public.a, subject: 'a.{agregate_id}'}]", nil, []string{"did you mean {aggregate_id}?"}},
		{"subject token of the other kind", "outboxes: [{table: public.a, subject: 'a.{h3}'}]", nil, []string{"token {h3} is only for an outbox of kind feature"}},
		{"subject empty", "outboxes: [{table: public.a, subject: ''}]", nil, []string{"is not a valid subject: it is empty"}},

		{"slot name", "slot: {name: My-Slot}", nil, []string{"slot.name = My-Slot (tidegate.yaml:1): must be 1 to 63 lower-case letters, digits or _ -> write a name such as my_slot"}},
		{"slot name too long", "slot: {name: " + strings.Repeat("s", 64) + "}", nil, []string{"must be 1 to 63 lower-case letters"}},
		{"source name", "source: {name: a/b}", nil, []string{"source.name = a/b (tidegate.yaml:1): must be 1 to 64 letters, digits, _ or -"}},
		{"database name that is not a valid source name", "postgres: {url: 'postgres://u@h/my%20app?sslmode=require'}", nil, []string{"source.name = my app (default, the database's name): must be 1 to 64 letters"}},
		{"monitor interval", "monitor: {interval: 0s}", nil, []string{"monitor.interval = 0s (tidegate.yaml:1): is shorter than 1s"}},
		{"parked rows", "park: {max_rows: 0}", nil, []string{"park.max_rows = 0 (tidegate.yaml:1): is less than 1 -> write at least 1"}},
		{"heartbeat", "slot: {heartbeat_interval: 10ms}", nil, []string{"slot.heartbeat_interval = 10ms (tidegate.yaml:1): is shorter than 1s -> write 10s, or 0 for none"}},
		{"two login methods", "nats: {user: u, password: p, token: t}", nil, []string{"nats.user = u (tidegate.yaml:1): is given together with nats.token: only one login method is allowed -> keep one of nats.user, nats.token"}},
		{"login in the URL too", "nats: {url: 'nats://a:b@h', token: t}", nil, []string{"nats.token = ***** (tidegate.yaml:1): is given together with nats.url: only one login method is allowed"}},
		{"context and URL", "nats: {url: 'nats://h', context: prod}", nil, []string{"nats.url = nats://h (tidegate.yaml:1): is given together with nats.context"}},
		{"credentials file", "nats: {creds_file: /nonexistent/creds}", nil, []string{"nats.creds_file = /nonexistent/creds (tidegate.yaml:1): cannot be opened: no such file or directory"}},
		{"certificate without key", "nats: {tls: {cert: /dev/null}}", nil, []string{"nats.tls.key (default): is missing, but nats.tls.cert is given"}},
		{"unknown nats scheme", "nats: {url: 'http://h'}", nil, []string{"nats.url = http://h (tidegate.yaml:1): has the scheme http, which NATS does not know"}},
		{"postgres url", "postgres: {url: 'postgres://u:hunter2@h:port/db'}", nil, []string{"postgres.url = ***** (tidegate.yaml:1): cannot be read: "}},
		{"url in place of its group", "postgres: postgres://u:hunter2@h/db", nil, []string{"postgres = ***** (tidegate.yaml:1): is a value where keys are expected"}},
		{"unknown sslmode", "postgres: {url: 'postgres://u:hunter2@h/db?sslmode=maybe'}", nil, []string{"postgres.url = ***** (tidegate.yaml:1): cannot be read: cannot configure TLS (sslmode is invalid)"}},
		{"postgres without sslmode", "postgres: {url: 'postgres://u@h/db'}", nil, []string{"postgres.url = postgres://u@h/db (tidegate.yaml:1): allows an unencrypted connection to h"}},
		{"postgres with optional TLS", "postgres: {url: 'postgres://u@localhost/db', replication_url: 'host=10.0.0.1 sslmode=prefer', lookup_url: 'postgres://u@127.0.0.1,replica/db?sslmode=allow'}", nil, []string{
			"postgres.replication_url = host=10.0.0.1 sslmode=prefer (tidegate.yaml:1): allows an unencrypted connection to 10.0.0.1",
			"postgres.lookup_url = postgres://u@127.0.0.1,replica/db?sslmode=allow (tidegate.yaml:1): allows an unencrypted connection to replica",
		}},
		{"listen", "http: {listen: localhost}", nil, []string{"http.listen = localhost (tidegate.yaml:1): is not an address with a port"}},
		{"warn above critical: used", "monitor: {warn: {used: 80%}}", nil, []string{"monitor.warn.used = 80% (tidegate.yaml:1): must be less than monitor.critical.used -> lower it, or raise monitor.critical.used"}},
		{"warn above critical: eta", "monitor: {critical: {eta: 25h}}", nil, []string{"monitor.warn.eta = 24h (default): must be more than monitor.critical.eta -> raise it, or lower monitor.critical.eta"}},
		{"warn above critical: age", "monitor: {critical: {age: 30s}}", nil, []string{"monitor.warn.age = 1m (default): must be less than monitor.critical.age -> lower it, or raise monitor.critical.age"}},
		{"limits of zero", "monitor: {warn: {used: 0%, age: 0s}, critical: {eta: 0s, inactive: 0s}}", nil, []string{
			"monitor.warn.used = 0% (tidegate.yaml:1): must be more than 0%", "monitor.warn.age = 0s (tidegate.yaml:1): must be more than 0",
			"monitor.critical.eta = 0s (tidegate.yaml:1): must be more than 0", "monitor.critical.inactive = 0s (tidegate.yaml:1): must be more than 0",
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			ps := problems(t, tt.yaml, tt.environ...)
			if len(ps) != len(tt.want) {
				t.Fatalf("%d problems, want %d:\n%v", len(ps), len(tt.want), ps)
			}
			for i, p := range ps {
				if got := p.String() + " -> " + p.Hint; !strings.Contains(got, tt.want[i]) {
					t.Errorf("got  %s\nwant %s", got, tt.want[i])
				}
				if strings.Contains(ps.Error(), "hunter2") {
					t.Errorf("secret in %q", ps.Error())
				}
			}
		})
	}
}

func TestEveryProblemIsReportedAtOnce(t *testing.T) {
	ps := problems(t, "slot: {name: A, nmae: b}\nlog: {level: loud}\npublish: {max_row: x}\n", "TIDEGATE_HTTP_LISTEN=nowhere")
	var keys []string
	for _, p := range ps {
		keys = append(keys, p.Key)
	}
	if got := strings.Join(keys, " "); got != "slot.nmae slot.name publish.max_row http.listen log.level" {
		t.Errorf("keys %q", got)
	}
	if exitcode.Code(ps) != exitcode.Usage {
		t.Errorf("exit code %d", exitcode.Code(ps))
	}
}

// TestSSLModeIsReadFromEnvironmentAndServiceFile: the check applies to the settings that the connection would use.
func TestSSLModeIsReadFromEnvironmentAndServiceFile(t *testing.T) {
	services := filepath.Join(t.TempDir(), "services")
	if err := os.WriteFile(services, []byte("[open]\nhost=db\n[safe]\nhost=db\nsslmode=verify-full\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		variables map[string]string
		url       string
		refused   bool
	}{
		{map[string]string{"PGHOST": "db"}, "", true},
		{map[string]string{"PGHOST": "db", "PGSSLMODE": "require"}, "", false},
		{map[string]string{"PGHOST": "db", "PGSSLMODE": "prefer"}, "postgres://u@/shop", true},
		{map[string]string{"PGHOST": "/var/run/postgresql"}, "", false},
		{map[string]string{"PGSERVICEFILE": services}, "service=open", true},
		{map[string]string{"PGSERVICEFILE": services}, "service=safe", false},
		{nil, "postgres://u@h/shop?sslmode=disable", false},
		{nil, "postgres://u@[::1]/shop", false},
	} {
		t.Run(fmt.Sprint(tt.variables, tt.url), func(t *testing.T) {
			t.Setenv("PGDATABASE", "shop")
			for name, value := range tt.variables {
				t.Setenv(name, value)
			}
			ps := problems(t, "postgres: {url: '"+tt.url+"'}")
			if refused := strings.Contains(ps.Error(), "unencrypted connection"); refused != tt.refused || len(ps) > 1 {
				t.Errorf("refused: %v, want %v: %v", refused, tt.refused, ps)
			}
		})
	}
}
