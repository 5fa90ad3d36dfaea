// Package remove is tidegate remove. It deletes what a source has in PostgreSQL and NATS. A database that was reset looks like a copy of a
// stopped production, so anything that is not proven to be harmless is a risk, which only the user can accept.
package remove

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Plan is what a removal does, and what it leaves.
type Plan struct {
	Source string   `json:"source"`
	Steps  []Step   `json:"steps"`
	Risks  []string `json:"risks"` // each needs --force
	Kept   []string `json:"kept"`
	// Uninstall drops the roles that serve only this source, and the publications and triggers of a polling one. A new start may need them, so it is never run.
	Uninstall []string `json:"uninstall_sql"`
	NextStart []string `json:"next_start"` // what a new start of the source will find
	// Statements is Uninstall with the roles that may run it.
	Statements []Statement `json:"-"`
	// Unproven is set if no record shows that Statements concern this environment. Uninstall is then empty, because scripts run it unread.
	Unproven bool `json:"-"`
	// SetUp is nil unless the plan is that of a reset.
	SetUp *SetUp `json:"set_up,omitempty"`

	// WithMessages names the streams to delete that hold messages. Each is one of the Risks.
	WithMessages []string `json:"-"`
	// DeliverPID is a session of tidegate deliver in the source's database, or 0. It may read the events of another source.
	DeliverPID int `json:"-"`

	// neededAt limits some entries of Kept to the moments at which a person needs them. A warning of a loss or a repeat is never limited.
	neededAt map[string][]Moment
}

// IsApproved reports whether the plan may be applied. That takes --yes, and also --force if the plan has a risk.
func (p *Plan) IsApproved(yes, force bool) bool {
	return yes && (force || len(p.Risks) == 0)
}

// Moment is the point of a removal at which its plan is printed.
type Moment int

// The moments.
const (
	Planned     Moment = iota // without --yes
	Refused                   // the risks were not accepted
	Applied                   // the steps were carried out
	NothingLeft               // the plan has no step
)

// KeptAt returns the entries of Kept that a person needs at a moment.
func (p *Plan) KeptAt(m Moment) []string {
	return slices.DeleteFunc(slices.Clone(p.Kept), func(entry string) bool {
		moments, isLimited := p.neededAt[entry]
		return isLimited && !slices.Contains(moments, m)
	})
}

// SetUp names the servers of a reset, and describes its end, which runs the SQL of tidegate init --sql.
type SetUp struct {
	Role     string `json:"role"`
	Database string `json:"database"`
	Address  string `json:"address"` // of PostgreSQL
	Done     bool   `json:"done"`

	NATS          string `json:"nats"`           // the URL of the server, without credentials
	RecordedOwner string `json:"recorded_owner"` // the database to which NATS says the source belongs; "" if it has no record

	// Unfit is set if an outbox does not fit the configuration, so that the bridge cannot start yet.
	Unfit bool `json:"-"`
}

// Step removes one thing. It has either SQL or a command with the same effect.
type Step struct {
	What    string `json:"what"`
	SQL     string `json:"sql,omitempty"`
	Command string `json:"command,omitempty"`
	ByHand  bool   `json:"by_hand"` // the configured role or NATS user may not do it
	Done    bool   `json:"done"`
	Owner   string `json:"-"` // the role that may run SQL, if only one may

	run              func(context.Context, *slotlock.Lock) error
	dropsPublication bool
}

// Removal is a plan with the connections that carry it out.
type Removal struct {
	Plan

	source *source.Source
	sql    *pgx.Conn
	conn   *publish.Conn
	grants *publish.Grants // nil if the server does not tell

	server     *slot.Server
	here       owner.Server
	checkpoint *publish.Checkpoint
	last       owner.Server // from which the source was published; zero if that is not recorded
	claimedAt  time.Time    // when a bridge last wrote the checkpoint or its claim
	others     []other      // the other sources in this NATS account
	otherSlot  string       // a logical slot of the database that stays
	streams    []string     // to delete
	ownerDoubt string       // why slot and records may be another environment's; "" if they are this server's

	// hasUsedSlot is set if the source has a checkpoint, unless it was polled after a refused start.
	hasUsedSlot bool
	// patroni is set if Patroni manages the server.
	patroni bool

	// These are set only for a reset.
	adminURL      string
	admin         *pgx.Conn
	role          string // of the bridge
	recordedOwner string // as in SetUp
	script        string // of tidegate init --sql
	provider      string // the service that a reset has detected
}

// Read plans the removal of a source, and of the named streams. It changes nothing. It fails while a bridge of the source runs.
func Read(ctx context.Context, cfg *config.Config, log *slog.Logger, streams []string) (*Removal, error) {
	r := &Removal{streams: streams}
	return r.read(ctx, cfg, log,
		r.checkNamedStreams, r.connect, r.inspect, r.readOwner, r.refuseRunning, r.checkWaitingBridge, r.planSlot, r.planStreams, r.planRecords,
		r.findDeliver, r.listKept, r.planUnreadPublications, r.planCommitOrder, r.planRoles)
}

// ReadReset is Read for a new start in development. The plan also deletes the source's own streams with their consumers' inbox rows,
// and grants the bridge its access again. It fails if the reset could not finish. adminURL must not be empty.
// Streams go first, because NATS does not always tell whether its user may delete one.
func ReadReset(ctx context.Context, cfg *config.Config, log *slog.Logger, adminURL string) (*Removal, error) {
	r := &Removal{adminURL: adminURL}
	return r.read(ctx, cfg, log,
		r.connectBoth, r.checkTables, r.inspect, r.readOwner, r.refuseOtherName, r.refuseRunning, r.checkWaitingBridge,
		r.planStreams, r.planSlot, r.planRecords, r.planGrants, r.rehearse, r.foreseeInboxGrants)
}

// read builds the plan. Its steps are carried out in the order of the stages. The records prove whose the others are, so they go last.
func (r *Removal) read(ctx context.Context, cfg *config.Config, log *slog.Logger, stages ...func(context.Context) error) (*Removal, error) {
	src, err := source.New(cfg, log)
	if err != nil {
		return nil, err
	}
	r.source = src
	r.Plan = Plan{Source: cfg.Source.Name, Steps: []Step{}, Risks: []string{}, Uninstall: []string{}, NextStart: []string{}}
	r.neededAt = map[string][]Moment{}
	for _, read := range stages {
		if err := read(ctx); err != nil {
			r.Close(ctx)
			return nil, r.adviseWithoutNATS(errorpolicy.ToExit(err))
		}
	}
	if r.ownerDoubt != "" && r.needsProof() {
		r.Risks = slices.Insert(r.Risks, 0, r.ownerDoubt)
	}
	return r, nil
}

// needsProof reports whether a step could harm another environment. A publication that no slot reads, and that is left to its owner, cannot.
func (r *Removal) needsProof() bool {
	return slices.ContainsFunc(r.Steps, func(s Step) bool { return !s.ByHand || !s.dropsPublication })
}

func (r *Removal) connect(ctx context.Context) (err error) {
	if r.sql, err = r.source.ConnectSQL(ctx, "remove"); err != nil {
		return explainLogin(err)
	}
	return nil
}

// inspect reads the state of PostgreSQL, and connects to NATS.
func (r *Removal) inspect(ctx context.Context) (err error) {
	if r.server, err = slot.Inspect(ctx, r.sql, r.source.Slot); err != nil {
		return err
	}
	if err := r.sql.QueryRow(ctx, "SELECT "+slotmonitor.HasPatroni).Scan(&r.patroni); err != nil {
		return fmt.Errorf("look for Patroni: %w", err)
	}
	if r.conn, err = r.source.DialNATS(ctx, publish.Hooks{}); err != nil {
		return errorpolicy.FromNATS(err)
	}
	r.grants, _ = r.conn.Grants(ctx) // without them, each step is tried
	return nil
}

// explainLogin adds the advice for a server that was reset, and has lost the role.
func explainLogin(err error) error {
	pg, refused := errors.AsType[*pgconn.PgError](pgsession.Decisive(err))
	if !refused || !strings.HasPrefix(pg.Code, "28") {
		return err
	}
	return &exitcode.Error{
		Code: exitcode.Postgres, Err: pg,
		Hint: "if PostgreSQL was reset, first create the tables, and then the role with the output of tidegate init --sql; otherwise check postgres.url and its password",
	}
}

// Apply carries out the steps that are not ByHand, and calls done after each. If it is interrupted, a new plan has the remaining ones.
// It does not look at Risks: the caller must have had them accepted. A reset ends with the grants, even if steps are left to the user.
func (r *Removal) Apply(ctx context.Context, done func(*Step)) error {
	lock, err := r.takeLock(ctx)
	if err != nil {
		return err
	}
	defer lock.Release()
	return r.apply(ctx, lock, done)
}

func (r *Removal) apply(ctx context.Context, lock *slotlock.Lock, done func(*Step)) error {
	if err := r.refuseRenewed(ctx); err != nil { // reading a stream can take long
		return errorpolicy.ToExit(err)
	}
	if err := r.admitBridge(ctx); err != nil {
		return errorpolicy.ToExit(err)
	}

	for i := range r.Steps {
		step := &r.Steps[i]
		if step.ByHand {
			continue
		}
		err := lock.Check(ctx)
		if err == nil {
			err = step.run(ctx, lock)
		}
		if err != nil {
			err = errorpolicy.ToExit(fmt.Errorf("remove %s: %w", step.What, err))
			return &exitcode.Error{Code: exitcode.Code(err), Err: err, Hint: r.adviseOnStep(step)}
		}
		step.Done = true
		done(step)
	}
	if r.resets() {
		return r.applyGrants(ctx)
	}
	return nil
}

const runAgain = "run this command again; it continues with this step"

// adviseOnStep returns the advice for a step that has failed.
func (r *Removal) adviseOnStep(step *Step) string {
	if step.Command != "" && errors.Is(r.conn.NATS().LastError(), nats.ErrPermissionViolation) && r.grants == nil {
		return "if the NATS user may not do that, run this as one that may, and then repeat this command: " + step.Command
	}
	return runAgain
}

// Close closes the connections.
func (r *Removal) Close(ctx context.Context) {
	if r.sql != nil {
		source.CloseSQL(ctx, r.sql)
	}
	if r.admin != nil && r.admin != r.sql {
		source.CloseSQL(ctx, r.admin)
	}
	if r.conn != nil {
		r.conn.Close()
	}
}

func (r *Removal) risk(format string, args ...any) {
	r.Risks = append(r.Risks, fmt.Sprintf(format, args...))
}

func (r *Removal) keep(format string, args ...any) {
	r.Kept = append(r.Kept, fmt.Sprintf(format, args...))
}

// keepAt is keep for an entry that a person needs only at some moments.
func (r *Removal) keepAt(entry string, moments ...Moment) {
	r.Kept = append(r.Kept, entry)
	r.neededAt[entry] = moments
}

func refusal(hint, format string, args ...any) error {
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("remove: "+format, args...), Hint: hint}
}
