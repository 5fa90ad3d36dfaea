// Package condition judges the health of a source, for tidegate status, the console and the monitor. It reads no server and no clock.
//
// All is the table of conditions. Judge finds them in the Facts of one look, and a Watch turns a series of looks into alerts. A new condition is a
// row with its function, and a rule for Prometheus. deploy/testdata/judges.txt shows the answers.
package condition

// Kind names a condition.
type Kind string

// The conditions that code refers to.
const (
	NATSDown          Kind = "nats down"
	PostgresDown      Kind = "postgres down"
	Locked            Kind = "locked" // a lock keeps an outbox from being polled, or this process from reading a table
	CaptureFails      Kind = "capture fails"
	GapOpen           Kind = "gap open"
	SlotLost          Kind = "slot lost"
	SlotUndecodable   Kind = "slot undecodable"
	SlotMissing       Kind = "slot missing"
	NotStarted        Kind = "not started" // neither the slot nor a checkpoint exists
	SlotRetains       Kind = "slot retains"
	Drift             Kind = "drift"
	Backlog           Kind = "backlog"
	NoBridge          Kind = "no bridge"
	BridgeUnreachable Kind = "bridge unreachable" // something holds the slot
	Starting          Kind = "starting"
	StreamUnreadable  Kind = "stream unreadable"
	BridgeWithoutNATS Kind = "bridge without nats"
	NoJetStream       Kind = "no jetstream"
	NotStored         Kind = "not stored" // NATS does not store what the bridge sends
	Problem           Kind = "problem"
	Restriction       Kind = "restriction"
	RowsWait          Kind = "rows wait" // a restriction that keeps rows from being published
	Stale             Kind = "stale"     // events lack an update that their own transaction has made
	Parked            Kind = "parked"
	Unsent            Kind = "unsent"
	Table             Kind = "table"
)

// Part is the part of the system that a condition concerns.
type Part int

// The parts.
const (
	Bridge Part = iota
	Postgres
	NATS
)

// Severity is how urgent a condition is in the console and the monitor. It can be above the level in tidegate status, whose exit codes are fixed,
// and which cannot tell a bridge that is down from one that runs elsewhere.
type Severity int

// The severities.
const (
	Warning Severity = iota
	Critical
	Varies // with the finding
)

// Condition is one thing that can be wrong.
type Condition struct {
	Kind     Kind
	Part     Part
	Severity Severity
	// Rules names its alerts for Prometheus, without their prefix. Differs says why there is none, or why one has another severity.
	Rules, Differs string

	// find returns the findings. Without it, a row above finds this condition too.
	find func(*Facts) []Finding
	// explains puts it before the other findings of its level. With a finding of the kind explainedBy, it is left out.
	explains    bool
	explainedBy Kind
	// hiddenIf says when the console leaves it out.
	hiddenIf func(*Facts) bool

	// onlyWatched means that only the monitor looks for it.
	onlyWatched bool
	// watch adapts its alarm to what a series of checks has shown.
	watch func(*Watch, *alarm)
	// seen says how well a check can see it. Without it, every check can.
	seen func(*Facts) sight
}

// All holds the conditions. Findings of the same urgency are listed in this order.
var All = []Condition{
	// Stored state
	{Kind: CaptureFails, Part: Postgres, Severity: Warning, Rules: "Restricted", find: (*Facts).stored},
	{
		Kind: GapOpen, Part: NATS, Severity: Critical, Rules: "Restricted", explains: true, seen: byActiveBridge,
		Differs: "consumers lack events, but one released rule covers a gap and lesser restrictions",
	},

	// The servers, as this process sees them
	{Kind: NATSDown, Part: NATS, Severity: Critical, Rules: "NATSDown", find: (*Facts).servers},
	{Kind: PostgresDown, Part: Postgres, Severity: Critical, Rules: "PostgresDown LoginRefused", watch: (*Watch).postgresDown},
	{Kind: Locked, Part: Postgres, Severity: Critical, Rules: "Standstill"},
	{
		Kind: "standby", Part: Postgres, Severity: Critical, find: (*Facts).standby,
		Differs: "Prometheus also learns of the slot from the bridge, and the monitor does not",
	},

	// The source's slot, or its polled tables
	{Kind: SlotUndecodable, Part: Postgres, Severity: Critical, Rules: "Problem", find: (*Facts).decoding},
	{Kind: SlotLost, Part: Postgres, Severity: Critical, Rules: "SlotLost", find: (*Facts).slot, watch: (*Watch).slotGone},
	{Kind: SlotMissing, Part: Postgres, Severity: Critical, Rules: "SlotLost", hiddenIf: (*Facts).mayBeUnstarted, watch: (*Watch).slotGone},
	{Kind: NotStarted, Severity: Critical, Rules: "NoData"},
	{Kind: Drift, Part: Postgres, Severity: Critical, Rules: "Drift", seen: byPrimary},
	{
		Kind: SlotRetains, Part: Postgres, Severity: Varies, watch: (*Watch).slotRetains, seen: byPrimary,
		Rules: "WALHalfUsed WALNearlyUsed SlotAtRisk WALFullInADay WALFullInFourHours SlotInactive",
	},
	{Kind: Backlog, Severity: Varies, Rules: "OldestUnpublished OldestUnpublishedLong", find: (*Facts).backlog, watch: (*Watch).backlog},

	// The bridge
	{Kind: NoBridge, Severity: Critical, Rules: "BridgeDown", find: (*Facts).bridge, explains: true, explainedBy: NotStarted, watch: (*Watch).noBridge},
	{Kind: BridgeUnreachable, Severity: Warning, Rules: "InstanceDown", watch: (*Watch).bridgeUnreachable},
	{Kind: Starting, Severity: Varies, Rules: "NoActiveInstance", watch: (*Watch).starting},
	{Kind: StreamUnreadable, Part: NATS, Severity: Critical, Rules: "Problem", hiddenIf: (*Facts).lacksServer},
	{Kind: BridgeWithoutNATS, Severity: Critical, Rules: "NATSDown", explains: true, hiddenIf: (*Facts).lacksServer},
	{Kind: NoJetStream, Part: NATS, Severity: Critical, Rules: "Problem", hiddenIf: (*Facts).lacksServer},
	{Kind: NotStored, Part: NATS, Severity: Critical, Rules: "Problem", explainedBy: BridgeWithoutNATS, hiddenIf: (*Facts).lacksServer},
	{Kind: Problem, Severity: Critical, Rules: "Problem", hiddenIf: (*Facts).lacksServer},
	{Kind: Restriction, Severity: Warning, Rules: "Restricted", hiddenIf: (*Facts).lacksServer, seen: byActiveBridge},
	{
		Kind: RowsWait, Severity: Varies, Rules: "Restricted Standstill", hiddenIf: (*Facts).lacksServer,
		watch: (*Watch).rowsWait, seen: byActiveBridge,
	},
	{
		Kind: "restart loop", Severity: Critical, Rules: "BridgeDown Restarting", find: (*Facts).justStarted,
		onlyWatched: true, watch: (*Watch).restartLoop, seen: byAnyBridge,
	},

	// Rows
	{Kind: Stale, Severity: Critical, Rules: "StaleEvents", watch: (*Watch).stale, seen: byActiveBridge},
	{
		Kind: Parked, Severity: Varies, Rules: "RowsParked ParkingNearlyFull Standstill", find: (*Facts).parked,
		watch: (*Watch).parked, seen: byActiveBridge,
	},
	{
		Kind: Unsent, Severity: Varies, Rules: "Restricted", find: (*Facts).unsent, seen: byActiveBridge,
		Differs: "the restriction does not say that the slot has passed over the rows, which is critical",
	},
	{
		Kind: Table, Severity: Varies, Rules: "TableStalled", find: (*Facts).tables, seen: byActiveBridge,
		Differs: "a suspended table is critical, but one released rule covers it and a slow snapshot",
	},
	{
		Kind: "uncounted", Part: Postgres, Severity: Critical, find: (*Facts).uncounted, onlyWatched: true, watch: (*Watch).uncounted,
		Differs: "it concerns only a monitor that reaches no bridge",
	},
	{Kind: "heartbeat", Severity: Varies, Rules: "HeartbeatLate", find: (*Facts).lateHeartbeat, watch: (*Watch).lateHeartbeat},

	// WAL that the level of the source's slot leaves out
	{
		Kind: "no limit", Part: Postgres, Severity: Critical, Rules: "SlotFillsDisk OtherSlotFillsDisk", find: (*Facts).largeSlots,
		watch: (*Watch).forecast, seen: byPrimary,
	},
	{
		Kind: "other slot", Part: Postgres, Severity: Varies, Rules: "OtherSlotRetainsWAL OtherSlotFillsDisk", find: (*Facts).otherSlots,
		watch: (*Watch).forecast, seen: byPrimary,
	},
	{
		Kind: "stalled", Part: Postgres, Severity: Warning, Rules: "SlotStalled OtherSlotRetainsWAL", find: (*Facts).stalledSlots,
		watch: (*Watch).stalled, seen: byPrimary,
	},
	{
		Kind: "other slot lost", Part: Postgres, Severity: Warning, find: (*Facts).lostSlots, watch: (*Watch).otherSlotLost, seen: byPrimary,
		Differs: "it retains no WAL, and only keeps the chat from calling the loss resolved",
	},
	{Kind: "archiver", Part: Postgres, Severity: Warning, Rules: "ArchiverFailing", find: (*Facts).archiver, seen: byPrimary},

	// Consumers do not change the level of the bridge, so tidegate status and the console show them apart.
	{
		Kind: "consumer", Part: NATS, Severity: Varies, find: (*Facts).consumers, onlyWatched: true, seen: byConsumers,
		Rules: "ConsumerStalled ConsumerFailing ConsumerWaiting EventsGivenUp UnreadEventsAgeing UnreadEventsExpiring",
	},
}
