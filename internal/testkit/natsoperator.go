package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
)

// The names in the store of a NATSOperator.
const (
	operatorName = "testkit"
	// OperatorAccount is the account that has JetStream. It is the current one of nsc.
	OperatorAccount = "APP"
	// testUser may do everything. The test's own connections log in as it.
	testUser = "testkit"
)

// NATSOperator is a store of the real nsc, for servers in operator mode. See NATSTrusts.
type NATSOperator struct {
	dir, programs string
}

// nscFolder returns the folder of nsc, which Go builds from the module of its makers and keeps in its cache.
var nscFolder = sync.OnceValues(func() (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}

	var complaint strings.Builder
	find := exec.Command("go", "-C", filepath.Join(root, "test", "tools"), "tool", "-n", "nsc")
	find.Stderr = &complaint
	path, err := find.Output()
	if err != nil {
		return "", fmt.Errorf("build nsc: %w: %s", err, complaint.String())
	}
	return filepath.Dir(strings.TrimSpace(string(path))), nil
})

// NewNATSOperator creates an operator with one account. limits are flags of "nsc edit account". Without any, JetStream is unlimited.
func NewNATSOperator(t testing.TB, limits ...string) *NATSOperator {
	t.Helper()
	programs, err := nscFolder()
	if err != nil {
		t.Fatal(err)
	}
	if len(limits) == 0 {
		limits = []string{"--js-disk-storage=-1", "--js-mem-storage=-1"}
	}

	o := &NATSOperator{dir: t.TempDir(), programs: programs}
	o.NSC(t, "add", "operator", "--name", operatorName, "--sys")
	o.NSC(t, "add", "account", "--name", OperatorAccount)
	o.NSC(t, append([]string{"edit", "account"}, limits...)...)
	o.NSC(t, "add", "user", "--name", testUser, "--allow-pubsub", ">")
	return o
}

// NSCFolder returns the folder that a shell needs on its PATH to find nsc.
func (o *NATSOperator) NSCFolder() string { return o.programs }

// Env returns the variables with which nsc uses this store.
func (o *NATSOperator) Env() []string {
	return []string{"XDG_CONFIG_HOME=" + o.dir, "XDG_DATA_HOME=" + o.dir, "NSC_HOME=", "NKEYS_PATH="}
}

// NSC runs nsc, which must succeed, and returns what it has printed.
func (o *NATSOperator) NSC(t testing.TB, args ...string) string {
	t.Helper()
	return o.run(t, filepath.Join(o.programs, "nsc"), args...)
}

// Script runs commands in a shell that has nsc. Each must succeed.
func (o *NATSOperator) Script(t testing.TB, commands string) string {
	t.Helper()
	return o.run(t, "sh", "-e", "-c", commands)
}

func (o *NATSOperator) run(t testing.TB, program string, args ...string) string {
	t.Helper()
	command := exec.CommandContext(t.Context(), program, args...)
	command.Dir = o.dir
	command.Env = append(os.Environ(), "PATH="+o.programs+string(os.PathListSeparator)+os.Getenv("PATH"))
	command.Env = append(command.Env, o.Env()...)
	out, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %q: %v\n%s", filepath.Base(program), args, err, out)
	}
	return string(out)
}

// Push sends the account to a server, which shares it with its cluster.
func (o *NATSOperator) Push(t testing.TB, server *NATSServer) {
	t.Helper()
	args := []string{"push", "--account", OperatorAccount, "--account-jwt-server-url", "nats://" + server.Address()}
	if certs := server.options.tls; certs != nil {
		args = append(args, "--ca-cert", certs.CAFile, "--client-cert", certs.ClientCertFile, "--client-key", certs.ClientKeyFile)
	}
	o.NSC(t, args...)
}

// CredsFile returns the file in which nsc keeps the credentials of a user of the account. nsc rewrites it when the user is edited.
func (o *NATSOperator) CredsFile(user string) string {
	return filepath.Join(o.dir, "nats", "nsc", "keys", "creds", operatorName, OperatorAccount, user+".creds")
}

// NATSTrusts puts a server into operator mode. It starts with the account as it is now, and Push sends it later changes.
// Connect and JetStream log in as a user that may do everything.
func NATSTrusts(t testing.TB, o *NATSOperator) NATSOption {
	t.Helper()
	operator, _ := o.token(t, operatorName+".jwt")
	system, systemKey := o.token(t, "accounts", "SYS", "SYS.jwt")
	account, accountKey := o.token(t, "accounts", OperatorAccount, OperatorAccount+".jwt")

	return func(options *natsOptions) {
		options.trust = fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver_preload: { %[2]s: %s, %s: %s }\n",
			operator, systemKey, system, accountKey, account)
		options.login = []nats.Option{nats.UserCredentials(o.CredsFile(testUser))}
	}
}

// token returns a JWT of the store, and the public key that it is about.
func (o *NATSOperator) token(t testing.TB, path ...string) (token, subject string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(o.dir, "nats", "nsc", "stores", operatorName, filepath.Join(path...)))
	if err != nil {
		t.Fatal(err)
	}
	claims, err := jwt.DecodeGeneric(string(text))
	if err != nil {
		t.Fatal(err)
	}
	return string(text), claims.Subject
}

// OwnCredsFile returns the credentials of the test's own user, which may do everything.
func (o *NATSOperator) OwnCredsFile() string { return o.CredsFile(testUser) }
