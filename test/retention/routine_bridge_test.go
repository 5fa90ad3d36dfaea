package retention_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"syscall"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

var bridgeChanges = []change{
	{name: "restart", do: (*routine).restartBridge},
	{name: "kill", do: (*routine).killBridge},
	{name: "rolling-update", do: (*routine).rollBridge},
	{name: "maintain", do: func(r *routine) { r.dateRows(); r.deleteRows(r.oldestHeld()) }},
}

// settings holds values by the path of their key. "list[]" is the first item of a list, and "list[+]" the second.
type settings map[string]any

// apply sets values, and removes the keys whose value is nil. It returns the settings that undo this.
func (s settings) apply(edits settings) (undo settings) {
	undo = settings{}
	for key, value := range edits {
		undo[key], s[key] = s[key], value
	}
	maps.DeleteFunc(s, func(_ string, value any) bool { return value == nil })
	return undo
}

// tree returns the settings as a configuration file nests them.
func (s settings) tree() settings {
	root := settings{}
	for key, value := range s {
		node, path := root, strings.Split(key, ".")
		for _, name := range path[:len(path)-1] {
			if node[name] == nil {
				node[name] = settings{}
			}
			node = node[name].(settings)
		}
		node[path[len(path)-1]] = value
	}
	for _, list := range []string{"streams", "outboxes", "tables"} {
		var items []any
		for _, item := range []string{list + "[]", list + "[+]"} {
			if root[item] != nil {
				items = append(items, root[item])
				root[list] = items
				delete(root, item)
			}
		}
	}
	return root
}

// configure writes the configuration. If it has changed, the bridge gets the privileges that tidegate init prints for it.
func (r *routine) configure() {
	text, err := json.Marshal(r.settings.tree())
	r.must(err)
	if r.Config == string(text) {
		return
	}
	r.Config = string(text)
	r.tell("configuration: %s", text)
	r.Role.Grant(r, r.Config, nil)
	needs := leastprivilege.Permissions(r, r.Config, nil).User
	needs.Publish = append(needs.Publish, grants.Subject{Name: mappedSubjects})
	permitted := needs
	if r.bridge != nil && r.bridge.Running() { // it keeps its permissions during a rolling update
		permitted.Publish, permitted.Subscribe = slices.Concat(needs.Publish, r.natsUser.Publish), slices.Concat(needs.Subscribe, r.natsUser.Subscribe)
	}
	r.natsUser = needs
	for _, server := range r.servers {
		server.Permit(r, permitted.Block("  "))
	}
}

// launchBridge starts a process with the present settings.
func (r *routine) launchBridge() {
	r.configure()
	if r.bridge == nil {
		r.AcceptTakeover(r)
	}
	p := r.Launch(quietly{r.TB})
	r.bridge = p
	r.tell("bridge %d starts", p.PID())
	r.Cleanup(func() { r.tell("the log of bridge %d:\n%s", p.PID(), p.Log()) })
}

func (r *routine) startBridge() {
	r.launchBridge()
	r.awaitStored()
}

func (r *routine) stopBridge() {
	r.wantRunning()
	r.tell("bridge %d is stopped", r.bridge.PID())
	env.Stop(r, r.bridge)
	r.awaitSessionsEnded()
}

// endBridge stops a bridge that a change may have ended already.
func (r *routine) endBridge() {
	if r.bridge.Running() {
		_ = syscall.Kill(r.bridge.PID(), syscall.SIGTERM) // it may just have ended
	}
	r.tell("bridge %d ends with %d", r.bridge.PID(), r.bridge.Wait(r, timeout))
	r.awaitSessionsEnded()
}

func (r *routine) awaitSessionsEnded() {
	testkit.Eventually(r, timeout, func() bool {
		return testkit.Value[bool](r, r.URL, "SELECT NOT EXISTS (SELECT FROM pg_stat_activity WHERE usename = $1)", r.Role.Name)
	}, "the bridge's sessions have ended")
}

func (r *routine) wantRunning() {
	if !r.bridge.Running() {
		r.Fatalf("the bridge has ended: %s", r.lastWords())
	}
}

func (r *routine) lastWords() string {
	lines := strings.Split(strings.TrimSpace(r.bridge.Log()), "\n")
	return strings.Join(lines[max(0, len(lines)-2):], " ") // the error and its hint
}

func (r *routine) restartBridge() {
	r.stopBridge()
	r.startBridge()
}

// killBridge kills the bridge as soon as it sends a burst, so that it has not recorded all that is stored, and starts another.
func (r *routine) killBridge() {
	r.withoutWrites(func() {
		r.awaitStored()
		sent, err := r.JS.Conn().SubscribeSync(">")
		r.must(err)
		defer sent.Unsubscribe()
		r.must(r.JS.Conn().Flush())
		r.writeEvents(mostUnread)
		for isEvent := false; !isEvent; {
			m, err := sent.NextMsg(testkit.Patience(timeout))
			r.must(err)
			isEvent = !strings.HasPrefix(m.Subject, "$") && !strings.HasPrefix(m.Subject, "_")
		}
		r.tell("bridge %d is killed", r.bridge.PID())
		r.bridge.Kill(r)
	})
	r.startBridge()
}

// rollBridge stops the old instance once the new one is ready.
func (r *routine) rollBridge() {
	old := r.bridge
	r.launchBridge()
	r.bridge.WaitReady(r, timeout)
	r.tell("bridge %d is stopped", old.PID())
	env.Stop(r, old)
	r.awaitStored()
}

// deploy edits the configuration, and replaces the bridge in one of three ways. It returns the settings that undo the edit.
func (r *routine) deploy(edits settings) (undo settings) {
	undo = r.settings.apply(edits)
	pick(r.history, []func(){r.restartBridge, r.killBridge, r.rollBridge})()
	return undo
}

// startOrRefuse starts a bridge, and reports whether it publishes. Otherwise it must end with an error that names the fix.
func (r *routine) startOrRefuse(fix string) (publishes bool) {
	r.launchBridge()
	last := r.writeEvents(1)
	testkit.Eventually(r, timeout, func() bool { return !r.bridge.Running() || r.unstored(last) <= 0 }, "the bridge publishes or ends")
	if r.bridge.Running() {
		return true
	}
	r.tell("refused: %s", r.lastWords())
	if !strings.Contains(r.lastWords(), fix) {
		r.Fatalf("the refusal does not name %s: %s", fix, r.lastWords())
	}
	r.awaitSessionsEnded()
	return false
}

// deployOrUndo makes an edit that the bridge may refuse. The fix is then to undo it.
func (r *routine) deployOrUndo(edits settings, fix string) {
	r.stopBridge()
	undo := r.settings.apply(edits)
	if !r.startOrRefuse(fix) {
		r.settings.apply(undo)
		r.startBridge()
	}
}
