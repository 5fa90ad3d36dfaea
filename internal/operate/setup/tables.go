package setup

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// LeftOutError reports that every table is left out that the patterns of Options.Tables match.
type LeftOutError struct {
	Tables []Skipped
}

func (e *LeftOutError) Error() string {
	return "init: every table that --table matches is left out"
}

// noTable returns the error for a proposal without tables.
func noTable(p detect.Proposal) error {
	if len(p.Omitted) == 0 {
		schemas := screen.Printable(strings.Join(p.Empty, ", "))
		return usage("there is no table in schema "+schemas, "name another schema; views cannot be published")
	}

	return &exitcode.Error{Code: exitcode.Usage, Err: &LeftOutError{leftOut(p)}, Hint: "apply a fix above, or name another schema"}
}

// addTables adds the tables whose changes are published, and the notes about them.
// It runs after detect.Draft, which sets slot.snapshot only if there are outboxes.
func (d *decision) addTables() error {
	db := d.facts.Database
	if len(db.Tables) > 0 && d.polls {
		return usage("--table needs a replication slot, and this source is polled", "fill an outbox with triggers instead: see docs/tables.md#capture-triggers")
	}

	for _, t := range d.tables {
		isOutbox := slices.ContainsFunc(d.outboxes, func(outbox detect.Find) bool { return outbox.Table == t.Name })
		if isOutbox {
			return usage(screen.Printable(t.Name)+" is given with --table and with --outbox", "keep one of the two")
		}
		d.Draft.Tables = append(d.Draft.Tables, t.Item())
	}

	if len(db.Tables) > 0 && len(d.outboxes) == 0 {
		d.Draft.Values["slot.snapshot"] = "publish"
	}

	d.tellUnaskedOutboxes()
	if len(db.Tables) > 0 {
		d.note("Which columns hold secrets is a guess from their names. " +
			"Read tables[].columns before the first start: an event cannot be taken back.")
	}
	d.noteReplicaIdentities()
	for _, schema := range db.Empty {
		d.note("Schema " + schema + " has no tables.")
	}
	d.noteLayers()
	return nil
}

// tellUnaskedOutboxes names the outboxes that --table has left out, and how to publish them too.
func (d *decision) tellUnaskedOutboxes() {
	names := d.facts.Database.Unasked
	if len(names) == 0 {
		return
	}

	flags := "--outbox NAME for each"
	if len(names) == 1 {
		flags = "--outbox " + shquote.Word(names[0])
	}
	text := "Found " + units.Count(len(names), "outbox", "outboxes") + ", which --table leaves out: " + short.Text(strings.Join(names, ", "), 200) + ". " +
		"To publish " + units.Agree(len(names), "it", "them") + " too, run init again and add " + flags
	if d.options.File != Stdout {
		text += ", and --force, which overwrites the file"
	}
	d.tell(text + ".")
}

// noteReplicaIdentities says what the tables' replica identities mean for the WAL and for messages.
func (d *decision) noteReplicaIdentities() {
	var getFull, keyed []string
	for _, t := range d.facts.Database.Tables {
		if t.GetsFull && t.Matched {
			getFull = append(getFull, t.Name)
		}
		if !t.Full {
			keyed = append(keyed, t.Name)
		}
	}

	if len(getFull) > 0 {
		d.note("The SQL of tidegate init --sql gives REPLICA IDENTITY FULL to " + units.NameOrNumber(getFull) + ". " +
			"Each update and delete then also writes the whole old row to the WAL, with its large values. " +
			"Remove the entries that you do not need before you run it.")
	}
	if len(keyed) > 0 {
		d.note("Messages of " + units.NameOrNumber(keyed) + " have no previous, and list large values that an update has not changed in unchanged. " +
			"To get both, run ALTER TABLE ... REPLICA IDENTITY FULL. " +
			"With it, a virtual generated column or a publication with a column list makes the application's UPDATE and DELETE fail.")
	}
}

// noteLayers names the tables with a geometry that no outbox refers to. Only a slot could publish them.
func (d *decision) noteLayers() {
	var layers []string
	for _, name := range d.facts.Database.Layers {
		refers := func(outbox detect.Find) bool { return outbox.Table == name || outbox.Feature.Table == name }
		if !slices.ContainsFunc(d.outboxes, refers) {
			layers = append(layers, name)
		}
	}
	if len(layers) == 0 || d.polls {
		return
	}

	number := units.Count(len(layers), "layer", "layers")
	d.note("Found " + number + " with a geometry: " + short.Text(strings.Join(layers, ", "), 200) + ". " +
		"To publish one without an outbox, run init again with --force --table NAME, which overwrites the file.")
}
