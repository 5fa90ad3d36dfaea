package grants_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func permissions(t *testing.T, text string) *grants.Permissions {
	t.Helper()
	p, err := grants.NATS(load(t, "postgres: {url: 'postgres://localhost/app'}\n"+text))
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func names(subjects []grants.Subject) (list []string) {
	for _, s := range subjects {
		list = append(list, s.Name)
	}
	return list
}

func TestPermissionsCoverOnlyTheConfiguredStreams(t *testing.T) {
	p := permissions(t, `
streams: [{name: A, create: false}, {name: B}]
outboxes:
  - {table: public.a, stream: A, subject: "a.{aggregate_id}"}
  - {table: public.b, stream: B, subject: "b.{aggregate_type}.x"}
  - {table: public.c, stream: B, subject: "b.{aggregate_id}.x"}
  - {table: public.f, stream: B, kind: feature, subject: "geo.{h3}", h3_resolution: 2, feature: {table: public.features}}
nats: {user: "b\"ridge", password: x, inbox_prefix: _INBOX_tidegate, jetstream_domain: hub}
`)
	want := []string{
		"a.*",
		"$JS.hub.API.STREAM.INFO.A", "$JS.hub.API.STREAM.MSG.GET.A", "$JS.hub.API.CONSUMER.CREATE.A.>", "$JS.hub.API.CONSUMER.MSG.NEXT.A.*",
		"$JS.hub.API.CONSUMER.LIST.A",
		"b.*.x", "geo.*.*.*",
		"$JS.hub.API.STREAM.INFO.B", "$JS.hub.API.STREAM.MSG.GET.B", "$JS.hub.API.CONSUMER.CREATE.B.>", "$JS.hub.API.CONSUMER.MSG.NEXT.B.*",
		"$JS.hub.API.CONSUMER.LIST.B",
		"$JS.hub.API.STREAM.CREATE.B", "$JS.hub.API.STREAM.UPDATE.B",
		"$JS.hub.API.$KV.tidegate.app", "$JS.hub.API.STREAM.INFO.KV_tidegate", "$JS.hub.API.STREAM.MSG.GET.KV_tidegate",
		"$JS.hub.API.STREAM.CREATE.KV_tidegate", "$JS.hub.API.INFO",
		"$JS.hub.API.$KV.tidegate_parked.row.app.>", "$JS.hub.API.$KV.tidegate_parked.part.app.>", "$JS.hub.API.$KV.tidegate_parked.request.app.>",
		"$JS.hub.API.$KV.tidegate_parked.answer.app.>",
		"$JS.hub.API.STREAM.INFO.KV_tidegate_parked", "$JS.hub.API.STREAM.MSG.GET.KV_tidegate_parked", "$JS.hub.API.STREAM.CREATE.KV_tidegate_parked",
		"$JS.hub.API.STREAM.PURGE.KV_tidegate_parked", "$JS.hub.API.CONSUMER.CREATE.KV_tidegate_parked.>", "$JS.hub.API.CONSUMER.MSG.NEXT.KV_tidegate_parked.*",
		"$JS.hub.API.CONSUMER.DELETE.A.*", "$JS.hub.API.DIRECT.GET.A",
		"$JS.hub.API.CONSUMER.DELETE.B.*", "$JS.hub.API.DIRECT.GET.B",
		"$JS.hub.API.CONSUMER.DELETE.KV_tidegate_parked.*", "$JS.hub.API.DIRECT.GET.KV_tidegate_parked",
		"$JS.hub.API.STREAM.NAMES", "$SYS.REQ.USER.INFO",
	}
	if got := names(p.Publish); !slices.Equal(got, want) {
		t.Errorf("publish\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
	if got := names(p.Subscribe); !slices.Equal(got, []string{"_INBOX_tidegate.>"}) {
		t.Errorf("subscribe %q", got)
	}
}

func TestOnlyRequestsThatSpareConsumersAreOptional(t *testing.T) {
	for _, s := range permissions(t, "").Publish {
		want := slices.ContainsFunc([]string{".CONSUMER.LIST.", ".CONSUMER.DELETE.", ".DIRECT.GET."}, func(part string) bool { return strings.Contains(s.Name, part) })
		if s.IsOptional() != want {
			t.Errorf("%s is optional: %t", s.Name, !want)
		}
	}
}

func TestPollingMayNotWriteCheckpoints(t *testing.T) {
	for _, subject := range names(permissions(t, "source: {name: app, kind: poll}").Publish) {
		if strings.Contains(subject, "KV.tidegate.") || strings.HasSuffix(subject, "KV_tidegate") && subject != "$JS.API.STREAM.MSG.GET.KV_tidegate" {
			t.Errorf("it may publish to %s", subject)
		}
	}
}

// TestNATSServerAndNSCReadThePrintedPermissions checks that nats-server and nsc find the same users and permissions in the output.
func TestNATSServerAndNSCReadThePrintedPermissions(t *testing.T) {
	t.Setenv("TIDEGATE_NATS_PASSWORD", "hunter2")
	t.Setenv("TIDEGATE_OPERATOR_PASSWORD", "hunter3")
	p := permissions(t, `
outboxes: [{table: "public.odd\nevil #", subject: "it's\"\\.{aggregate_id}"}]
nats: {user: "b\"ri dge", password: x}`)
	file := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(file, []byte(p.ServerConf()), 0o600); err != nil {
		t.Fatal(err)
	}
	options, err := server.ProcessConfigFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []struct {
		grants.User
		name, password string
	}{{p.User, `b"ri dge`, "hunter2"}, {p.Operator, "tidegate_operator", "hunter3"}} {
		u := options.Users[i]
		if len(options.Users) != 2 || u.Username != want.name || u.Password != want.password {
			t.Fatalf("users %+v", options.Users)
		}
		if as := u.Permissions; !slices.Equal(as.Publish.Allow, names(want.Publish)) || !slices.Equal(as.Subscribe.Allow, names(want.Subscribe)) {
			t.Errorf("the server reads %+v, %+v", as.Publish, as.Subscribe)
		}
	}
	args, err := exec.Command("sh", "-c", "nsc() { [ $1 != describe ] && printf '%s\\n' \"$@\"; }\n"+p.NSC()).Output()
	if err != nil {
		t.Fatal(err)
	}
	asList := func(subjects []grants.Subject) string { // nsc reads CSV
		return strings.Replace(strings.Join(names(subjects), ","), `it's"\.*`, `"it's""\.*"`, 1)
	}
	want := []string{
		"add", "user", "--name", p.Name,
		"edit", "user", "--name", p.Name, "--allow-pub", asList(p.Publish), "--allow-sub", asList(p.Subscribe),
		"add", "user", "--name", p.Operator.Name,
		"edit", "user", "--name", p.Operator.Name, "--allow-pub", asList(p.Operator.Publish), "--allow-sub", asList(p.Operator.Subscribe),
		"edit", "account", "--deny-pub", asList(p.OthersPublish), "--deny-sub", asList(p.OthersSubscribe), "--disallow-bearer=false", "--wildcard-exports=false",
	}
	if got := strings.Split(strings.TrimSpace(string(args)), "\n"); !slices.Equal(got, want) {
		t.Errorf("nsc is called with\n%q, want\n%q", got, want)
	}
}

// TestOtherUsersCannotActAsTheBridge checks that under the printed rules, a client with its own login can still read the
// stream.
func TestOtherUsersCannotActAsTheBridge(t *testing.T) {
	t.Setenv("TIDEGATE_NATS_PASSWORD", "hunter2")
	t.Setenv("TIDEGATE_OPERATOR_PASSWORD", "hunter3")
	p := permissions(t, "")
	conf := strings.Replace(p.ServerConf(), "users: [", "users: [\n{user: other, password: other}\n{user: admin, password: admin, permissions: {publish: \">\", subscribe: \">\"}}", 1)
	server := testkit.NATS(t, testkit.NATSConf(conf))
	as := func(user string) (*nats.Conn, jetstream.JetStream) {
		conn, err := nats.Connect(server.BareURL(), nats.UserInfo(user, user))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		js, err := jetstream.New(conn)
		if err != nil {
			t.Fatal(err)
		}
		return conn, js
	}
	owner, admin := as("admin")
	if _, err := admin.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := admin.Publish(t.Context(), "outbox.order.1", []byte("real")); err != nil {
		t.Fatal(err)
	}
	conn, js := as("other")
	refused := func(what string) {
		t.Helper()
		if err := conn.FlushTimeout(time.Minute); err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, 10*time.Second, func() bool {
			return conn.LastError() != nil && strings.Contains(strings.ToLower(conn.LastError().Error()), strings.ToLower(`violation for `+what))
		}, "%s is refused: %v", what, conn.LastError())
	}
	for _, subject := range []string{
		"outbox.order.1", "$KV.tidegate.app", "_INBOX_tidegate.app.x.1.1", "$JS.API.STREAM.DELETE.OUTBOX", "$JS.API.STREAM.PURGE.OUTBOX",
		"$JS.API.STREAM.MSG.DELETE.OUTBOX", "$JS.API.STREAM.UPDATE.OUTBOX", "$JS.API.STREAM.DELETE.KV_tidegate",
		"$KV.tidegate_parked.request.app.x", "$JS.API.STREAM.MSG.GET.KV_tidegate_parked", "$JS.API.DIRECT.GET.KV_tidegate_parked.$KV.tidegate_parked.row.app.x",
		"$JS.API.CONSUMER.CREATE.KV_tidegate_parked.x.$KV.tidegate_parked.>", "$JS.API.CONSUMER.DURABLE.CREATE.KV_tidegate_parked.x",
	} {
		if err := conn.Publish(subject, []byte("{}")); err != nil {
			t.Fatal(err)
		}
		refused(`publish to "` + subject + `"`)
	}
	received, err := conn.SubscribeSync(">")
	if err != nil {
		t.Fatal(err)
	}
	if err := conn.FlushTimeout(time.Minute); err != nil {
		t.Fatal(err)
	}
	for _, subject := range []string{"_INBOX_tidegate.app.x.1.1", "$KV.tidegate_parked.row.app.x", "free"} {
		if err := owner.Publish(subject, nil); err != nil {
			t.Fatal(err)
		}
	}
	if m, err := received.NextMsg(time.Minute); err != nil || m.Subject != "free" {
		t.Errorf("another user received a message that was sent to the bridge: %v, %v", m, err)
	}
	consumer, err := js.CreateConsumer(t.Context(), "OUTBOX", jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy})
	if err != nil {
		t.Fatal(err)
	}
	if m, err := consumer.Next(); err != nil || string(m.Data()) != "real" {
		t.Errorf("the stream cannot be read: %v", err)
	}
}
