package docs_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// layout says which servers NATS has.
type layout string

const (
	oneServer layout = "one server"
	cluster   layout = "cluster" // in operator mode, the account has only a tier for three replicas, without memory
	leafNode  layout = "leaf node"
)

// natsCircumstances describe the user's NATS.
type natsCircumstances struct {
	Layout       layout
	OperatorMode bool // otherwise the users are in the servers' files
	InitLogsIn   bool // in operator mode, the user has credentials before the first command
}

// drawNATS gives each six seeds in a row every layout in both modes. The order shifts from round to round, so that a NATS meets other databases.
func drawNATS(seed int) natsCircumstances {
	all := []natsCircumstances{
		{Layout: oneServer},
		{Layout: cluster, OperatorMode: true},
		{Layout: leafNode},
		{Layout: oneServer, OperatorMode: true},
		{Layout: cluster},
		{Layout: leafNode, OperatorMode: true},
	}
	round := (seed - 1) / len(all)

	c := all[(seed+round)%len(all)]
	c.InitLogsIn = c.OperatorMode && seed%2 == 0
	return c
}

// natsService is the user's NATS, and the work of its administrator.
type natsService struct {
	natsCircumstances

	t *testing.T
	// url and domain are what the user is given.
	url, domain string
	// store is a server with JetStream, for the test's own connections.
	store *testkit.NATSServer
	// gates are the servers that have to be told about users.
	gates []*testkit.NATSServer
	// operator is nil unless the servers are in operator mode.
	operator *testkit.NATSOperator

	// users is the last output of init --nats that was applied.
	users string
	// passwordSuffix follows the user's name in the passwords of the bridge and the consumer.
	passwordSuffix string
}

// anyoneAdministers makes a server take a client without a login, such as the test, for the administrator.
const anyoneAdministers = "no_auth_user: " + natsuser.Administrator + "\n"

func startNATS(t *testing.T, c natsCircumstances) *natsService {
	t.Helper()
	n := &natsService{natsCircumstances: c, t: t}

	logins := testkit.NATSConf(anyoneAdministers + fmt.Sprintf("authorization { users: [ { user: %[1]s, password: %[1]s } ] }", natsuser.Administrator))
	if c.OperatorMode {
		var limits []string
		if c.Layout == cluster {
			limits = []string{"--js-tier=3", "--js-disk-storage=1g"}
		}
		n.operator = testkit.NewNATSOperator(t, limits...)
		logins = testkit.NATSTrusts(t, n.operator)
	}

	switch c.Layout {
	case oneServer:
		n.store = testkit.NATS(t, logins)
		n.url, n.gates = n.store.URL(), []*testkit.NATSServer{n.store}
	case cluster:
		servers := testkit.StartNATSCluster(t, logins)
		n.url, n.store, n.gates = servers.URL(), servers.Servers[0], servers.Servers[:]
		if c.OperatorMode { // the servers share the account
			n.gates = n.gates[:1]
		}
	case leafNode:
		servers := testkit.StartNATSLeaf(t, n.operator, logins)
		n.url, n.store, n.gates = servers.Leaf.URL(), servers.Hub, []*testkit.NATSServer{servers.Leaf}
		n.domain = testkit.HostedDomain
		if c.OperatorMode {
			n.gates = append(n.gates, servers.Hub)
		}
	}
	return n
}

// usersCommand returns the command that prints the users in the form that the servers need.
func (n *natsService) usersCommand() string {
	if n.OperatorMode {
		return "tidegate init --nats --format nsc"
	}
	return "tidegate init --nats"
}

// prepare creates or updates all four users. The servers learn nothing before announce.
func (n *natsService) prepare(printed string) {
	n.t.Helper()
	n.users = printed
	if n.OperatorMode {
		n.operator.Script(n.t, regexp.MustCompile(`(?m)^##`).ReplaceAllString(printed, ""))
	}
}

// renew gives the bridge and the consumer new credentials. The old ones work until announce.
func (n *natsService) renew() {
	n.t.Helper()
	if !n.OperatorMode {
		n.passwordSuffix += "-new"
		return
	}

	for _, user := range []string{natsuser.Bridge, natsuser.Consumer} {
		n.operator.NSC(n.t, "delete", "user", "--name", user, "--revoke", "--rm-nkey")
	}
	n.prepare(n.users)
}

// announce pushes the account, or has the servers reload their files.
func (n *natsService) announce() {
	n.t.Helper()
	for _, server := range n.gates {
		if n.OperatorMode {
			n.operator.Push(n.t, server)
			continue
		}
		passwords := strings.NewReplacer("$TIDEGATE_NATS_PASSWORD", n.secret(natsuser.Bridge), "$TIDEGATE_CONSUMER_PASSWORD", n.secret(natsuser.Consumer))
		server.Reload(n.t, testkit.NATSConf(anyoneAdministers+leastprivilege.WithAllNATSUsers(passwords.Replace(n.users))))
	}
}

// secret returns the password of a user, or the content of its .creds file.
func (n *natsService) secret(user string) string {
	switch {
	case n.OperatorMode:
		return read(n.t, n.operator.CredsFile(user))
	case user == natsuser.Bridge, user == natsuser.Consumer:
		return user + n.passwordSuffix
	}
	return user
}

// login returns the variables with which a command logs in as a user, whose secret is in a file.
func (n *natsService) login(user, file string) []string {
	if n.OperatorMode {
		return []string{"TIDEGATE_NATS_CREDS_FILE=" + file}
	}
	return []string{"TIDEGATE_NATS_USER=" + user, "TIDEGATE_NATS_PASSWORD_FILE=" + file}
}
