package grants

import (
	"fmt"
	"slices"
	"strings"
)

// The effects are the lines with which a form begins. Their number does not grow with that of the tables.

// effects returns what both forms change.
func (n *needs) effects(roles []string) []string {
	effects := slices.Concat(labelled("Roles", roles), labelled("Grants", n.grantEffects()))
	if n.cfg.Polls() {
		return effects
	}

	outboxes := n.ofOutboxes.name + ": empty, but the slot needs it."
	if len(n.outboxes) > 0 {
		outboxes = n.ofOutboxes.name + ": the inserts into " + some(n.ofOutboxes.tables) + ". That takes a SHARE UPDATE EXCLUSIVE lock, which blocks no read or write."
	}
	return append(effects, labelled("Publications", []string{outboxes})...)
}

// roleEffects describes the roles as the named provider has them.
func (n *needs) roleEffects() []string {
	const mustExist = "must exist already: create it with the service's own tools."

	bridge, maintainer := "has LOGIN.", "has LOGIN. It is for tidegate maintain, which deletes published rows."
	switch {
	case n.provider.createsAllRoles():
		bridge, maintainer = mustExist, mustExist
	case n.cfg.Polls():
	case n.provider.role == byConsole:
		bridge = mustExist
	case n.provider.role == bySupport:
		bridge += " The service's support adds REPLICATION."
	case n.provider.role == byMembership:
		bridge = "has LOGIN, and is a member of rds_replication, with which it can read every change in the database."
	default:
		bridge = "has LOGIN and REPLICATION, with which it can read every change in the database."
	}

	if len(n.maintained) == 0 {
		return []string{n.role + " " + bridge}
	}
	return []string{n.role + " " + bridge, n.maintainer + " " + maintainer}
}

func (n *needs) grantEffects() (lines []string) {
	for _, to := range n.holders() {
		lines = append(lines, "to "+to.role+": CONNECT on the database, and USAGE on schema "+some(schemasOf(to.grants.names()))+".")
		for _, line := range to.grants.describe() {
			lines = append(lines, "to "+to.role+": "+line+".")
		}
	}
	return lines
}

// describe returns a line for each group of grants. If outboxes have many different marks, it names none of them.
func (l grantList) describe() (lines []string) {
	const mostGroups = 3
	groups := l.alike()

	if len(groups) > mostGroups {
		marked := slices.DeleteFunc(slices.Clone(l), func(g grant) bool { return len(g.updates) == 0 })
		lines = append(lines, "SELECT, and UPDATE of the columns that mark a row as published, on "+some(marked.names()))
		groups = slices.DeleteFunc(groups, func(group grantList) bool { return len(group[0].updates) > 0 })
	}

	for _, group := range groups {
		lines = append(lines, group[0].privileges(quoteMark)+" on "+some(group.names()))
	}
	return lines
}

// serverPart is a need whose statements depend on the server. The script works them out, and the plain form leaves them to doctor.
type serverPart struct {
	label   string
	effect  []string // of the script
	leftOut string
}

func (n *needs) serverParts() (parts []serverPart) {
	if len(n.ofOutboxes.tables) > 0 {
		parts = append(parts, serverPart{
			effect: []string{
				"If it is new, and every outbox has a primary key, it has their updates too. These fail if a later migration drops that key.",
				"An outbox without one that is added later then gets REPLICA IDENTITY FULL. That blocks reads and writes for a moment.",
			},
		})
	}
	if n.ofFeatures.name != "" {
		parts = append(parts, serverPart{
			effect: []string{
				n.ofFeatures.name + ": the inserts, updates and deletes of " + some(n.ofFeatures.tables) + ". If one has no replica identity, the script stops before that.",
				"From PostgreSQL 18 on, it may get publish_generated_columns = stored.",
				"A table that joins it gets REPLICA IDENTITY FULL, under a brief ACCESS EXCLUSIVE lock. Updates and deletes then write the old row to the WAL.",
			},
			leftOut: "publication " + n.ofFeatures.name + " of the feature tables, each of which first needs a replica identity: FULL, for previous places",
		})
	}
	if n.ofTables.name != "" {
		parts = append(parts, serverPart{
			effect:  []string{n.ofTables.name + ": all changes of " + some(n.ofTables.tables) + ". From PostgreSQL 18 on, it gets publish_generated_columns = stored."},
			leftOut: "each table's replica identity, and then its ADD TABLE; from PostgreSQL 18 on, publish_generated_columns",
		}, serverPart{
			label: "Identities",
			effect: []string{
				"REPLICA IDENTITY FULL on " + some(n.ofTables.tables) + ", with all partitions. Updates and deletes then write the old row to the WAL.",
				"From PostgreSQL 18 on, the key instead where that is enough. A change takes a brief ACCESS EXCLUSIVE lock, which blocks reads and writes.",
				"The script waits 2 s at most for each lock. If a later migration drops a key that is the identity, updates and deletes fail.",
			},
		})
	}
	if n.cfg.Polls() {
		parts = append(parts, serverPart{
			label: "Indexes",
			effect: []string{
				"An index of unpublished rows by aggregate and order, with a comment, on " + some(n.outboxes.names()) + ".",
				"None is created if such an index exists, if the table is above 16 MB, or if no column orders its rows.",
				"Creating it takes a SHARE lock, which blocks writes until it is built. The script waits 2 s for that lock at most.",
				"A later change of the type of one of its columns can fail until you drop it.",
			},
			leftOut: "the index of unpublished rows, without which a batch may read the whole outbox",
		}, serverPart{
			label: "Triggers",
			effect: []string{
				"On an outbox of tidegate migrate that is polled by seq: tidegate_commit_order and tidegate_commit_order_insert, each with a function.",
				"At the commit, they update seq in the new rows that another transaction has overtaken.",
				"Creating them blocks writes for a moment. Replacing them blocks reads too. The script waits 2 s for that lock at most.",
			},
			leftOut: "the trigger that keeps the events of an outbox of tidegate migrate in the order of their commits",
		})
	} else if len(n.outboxes) > 0 {
		parts = append(parts, serverPart{
			label:  "Triggers",
			effect: []string{"If polling has left the triggers tidegate_commit_order* on an outbox, they are dropped with their functions. That blocks reads and writes for a moment."},
		})
	}
	if len(n.features)+len(n.tables) > 0 {
		parts = append(parts, serverPart{
			label:   "If missing",
			effect:  []string{"to " + n.role + ": USAGE on the schemas of PostGIS and of the types of keys, and SELECT on spatial_ref_sys."},
			leftOut: "access to PostGIS and to the types of keys, if PUBLIC lacks it",
		})
	}
	return parts
}

// allEffects returns every effect of the script.
func (s *script) allEffects() []string {
	roles := s.roleEffects()
	if s.detects && !s.cfg.Polls() {
		roles = slices.Insert(roles, 1, "On Amazon RDS and Aurora, it becomes a member of rds_replication instead. On Neon, it must exist already.")
	}
	if s.cfg.Polls() {
		roles = slices.Insert(roles, 1, "The script creates it, unless it exists. An existing role keeps its attributes.")
	} else {
		roles = slices.Insert(roles, 1, "The script creates it, or gives an existing role what it lacks of these.")
	}
	if s.password != "" {
		roles = slices.Insert(roles, 1, "If the script creates it, it gets the password of postgres.password_file, as a salted hash.")
	}

	effects := s.effects(roles)
	for _, part := range s.serverParts() {
		effects = append(effects, labelled(part.label, part.effect)...)
	}
	if len(s.features)+len(s.tables) > 0 {
		effects = append(effects, "Where the role has SELECT on only some columns of a published table or a feature table, it gets just the columns that it lacks and needs.")
	}
	return effects
}

// labelled indents lines, and puts a label before the first.
func labelled(label string, lines []string) []string {
	indented := make([]string, len(lines))
	for i, line := range lines {
		indented[i] = fmt.Sprintf("  %-13s %s", label, line)
		label = ""
	}
	return indented
}

// some returns the first few names, and how many there are.
func some(names []string) string {
	const most = 4
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and others (%d in all)", strings.Join(names[:most-1], ", "), len(names))
}
