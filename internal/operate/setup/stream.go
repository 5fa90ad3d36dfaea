package setup

import (
	"strconv"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/natstier"
)

// maxAgeQuestion is asked if a new stream must have a size. It then either fills up, or deletes events that nobody has read.
var maxAgeQuestion = config.Question{
	Key: "max_age",
	Text: "The NATS account requires a size for each stream, so a stream that keeps every event fills up. How long should it keep them? " +
		"With a limit, also delete old rows as docs/maintenance.md shows, or an inbox may apply them again after a recovery.",
	Answers: []config.Answer{
		{Value: "168h", Meaning: "a week; a consumer that is down for longer loses events"},
		{Value: "720h", Meaning: "30 days; a consumer that is down for longer loses events"},
		{Value: "0", Meaning: "without a limit; while the stream is full, new events wait in PostgreSQL"},
	},
}

// streamSubject names the stream where questions and Answers name a table.
func (d *decision) streamSubject() string { return "stream " + d.facts.NATS.Stream }

// streamQuestions returns the questions about a new stream.
func (d *decision) streamQuestions() []config.Question {
	if d.facts.NATS.NeedsSize {
		return []config.Question{maxAgeQuestion}
	}
	return nil
}

// addStream writes what NATS shows about a new stream: its replicas, and the question about max_age or its answer.
func (d *decision) addStream(answers Answers) {
	stream := config.DraftItem{Values: map[string]string{"name": d.facts.NATS.Stream}}
	if replicas := d.chooseReplicas(); replicas != "" {
		stream.Values["replicas"] = replicas
	}

	if given := answers[d.streamSubject()]; len(given) > 0 {
		stream.Values[maxAgeQuestion.Key], _ = given[0].Value.(string)
	} else if stream.Questions = d.streamQuestions(); len(stream.Questions) > 0 {
		d.Report.asksAboutStream = true
		d.tell("The NATS account requires a size for each stream, so the file asks how long stream " + d.facts.NATS.Stream + " should keep events.")
	}

	if len(stream.Values) > 1 || len(stream.Questions) > 0 {
		d.Draft.Streams = []config.DraftItem{stream}
	}
}

// chooseReplicas returns three replicas if NATS is seen to have room for them, or those of the account's tier if it allows no single one.
// Otherwise it returns "", and the bridge chooses when it creates the stream.
func (d *decision) chooseReplicas() string {
	nats := d.facts.NATS
	switch {
	case nats.TierReplicas > 0:
		replicas := strconv.Itoa(nats.TierReplicas)
		d.note("The NATS account has no tier for one replica, so stream " + nats.Stream + " gets " + replicas + " replicas.")
		return replicas
	case nats.Servers >= natstier.SafeReplicas && nats.AccountHasRoom:
		replicas := strconv.Itoa(natstier.SafeReplicas)
		d.note("NATS is a cluster, so stream " + nats.Stream + " gets " + replicas + " replicas. Events are then stored while any one server is down.")
		return replicas
	}
	return ""
}
