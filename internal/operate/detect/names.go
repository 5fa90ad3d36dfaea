package detect

import (
	"regexp"
	"slices"
	"strings"
)

// Common names of an outbox's columns, folded, the most specific first.
const (
	idNames            = "messageid eventid eventidentifier eventuuid messageuuid uuid guid ulid id outboxid"
	payloadNames       = "payload eventpayload messagepayload payloadjson jsonpayload eventdata messagedata body eventbody messagebody content messagecontent serializedevent serializedmessage serializeddata eventjson eventproperties data datajson jsondata value messagevalue recordvalue kafkavalue message msg envelope"
	eventTypeNames     = "eventtype eventtypename eventname eventclass eventkind payloadtype type messagetype messagename msgtype typename event name kind action operation"
	aggregateTypeNames = "aggregatetype aggregatename aggregate entitytype entityname streamtype resourcetype objecttype modeltype recordtype subjecttype eventabletype"
	aggregateIDNames   = "aggregateid aggregateidentifier aggregateuuid aggregaterootid aggregatekey entityid streamid streamuuid streamname partitionkey orderingkey messagekey msgkey eventkey recordkey kafkakey key messagegroupid groupid groupkey resourceid objectid modelid recordid subjectid eventableid stream"
	topicNames         = "topic topicname kafkatopic destinationtopic natssubject destination routingkey subject channel queuename queue exchange"
	headersNames       = "headers headerbag messageheaders kafkaheaders headersjson metadata eventmetadata meta"
	versionNames       = "aggregateversion streamversion entityversion version streamposition position sequencenumber"
	sequenceNames      = "seq seqid seqno sequence sequenceid sequencenumber globalposition globalindex globalsequence position offset ordering id"
	statusNames        = "status state statusname statusid publishstatus publicationstatus sendstatus syncstatus deliverystatus dispatchstatus processingstatus outboxstatus eventstatus messagestatus"
	traceNames         = "traceparent tracingspancontext"
	tenantNames        = "tenantid tenant tenantkey tenantname tenantschema"
	contextNames       = "correlationid causationid conversationid tenantid tenant traceid requestid replyto tracestate baggage"
	attemptNames       = "attempts attempt attemptcount timesattempted retries retrycount tries lasterror lockeduntil lockedat lockedby"
	// otherNames are columns of inboxes, job queues, audit logs, mail and articles.
	otherNames = "receivedat worker jobclass oldvalues olddata auditedchanges whodunnit changedby ipaddress useragent recipient toaddress toemail title slug startsat venue"
)

// Common values of a status, folded. The first value for published rows is preferred.
const (
	pendingLabels = "pending new created ready unpublished notpublished unsent notsent unprocessed todo init initial"
	queuedLabels  = "scheduled waiting queued enqueued open" // pending, unless another value is
	retryLabels   = "retry retrying"
	heldLabels    = "draft staged staging prepared hold held onhold paused"
	doneLabels    = "published sent dispatched relayed delivered processed succeeded success completed complete done finished"
)

// Parts of patterns.
const (
	timeSuffix = `(at|on|date|time|datetime|timestamp|ts)?(utc|ms|millis)?$`
	markVerbs  = `published|dispatched|relayed|forwarded|emitted|produced|exported|sent|transmitted|pushed|synced|delivered|acked|acknowledged|` +
		`consumed|processed|completed|completion|finished|handled|done`
	// copyTable matches the names of tables that keep rows which were published long ago.
	copyTable = `\b(archived?|history|backup|bak|old|copy|aud)( ?\d+)*$|^(archived|historical|processed|sent) out ?box|out ?box (\w+ )?(processed|sent)$`
)

// Patterns for folded names of columns.
var (
	createdName = regexp.MustCompile(`^(date)?(created?|creation|inserted|occur{1,2}ed|added|recorded|enqueued|raised|event|publication|)` + timeSuffix)
	markName    = regexp.MustCompile(`^(is|was|has|hasbeen|date)?(` + markVerbs + `)(to(kafka|nats|rabbitmq|broker|bus|queue))?` + timeSuffix)
	dueName     = regexp.MustCompile(`^((available|scheduled?|run|execute|due|visible|enqueue|deliver|publish|dispatch|send|process|fire|release|delay|delayed|not)` +
		`(at|on|for|from|after|until|before|time|date)|scheduled|due|(scheduled|earliest)[a-z]+(at|time))(utc)?$`)
	eitherName = regexp.MustCompile(`^(enqueue|deliver|publish|dispatch|send|process)(at|on|time|date)(utc)?$`) // a delay, or a mark
	retryName  = regexp.MustCompile(`^(next[a-z]+|retry(at|after)(utc)?)$`)
	sentName   = regexp.MustCompile(`publish|dispatch|relay|forward|sent`) // it is not set by an attempt that fails
	deadName   = regexp.MustCompile(`^(is|was|movedto|sentto)?(dead(letter|lettered)?|dlq|abandon(ed)?|discard(ed)?|cancell?ed|poison(ed)?|g(iven|ave)up|quarantined|` +
		`parked|rejected|skipped|ignored|expired|deleted|blocked|exhausted|(permanently|terminally|finally)failed|failedpermanently)` + timeSuffix)
	domainName  = regexp.MustCompile(`delet|cancel|reject|expir|block`) // of those, the ones that can also describe the entity of an event
	failedName  = regexp.MustCompile(`^(is|has)?(failed|errored|error)` + timeSuffix)
	errorName   = regexp.MustCompile(`error|fail|exception`)
	attemptName = regexp.MustCompile(`attempt|retr(y|ies)|tries`)
	limitName   = regexp.MustCompile(`max|limit|left|remain`)
	lockName    = regexp.MustCompile(`(^|[^b])lock|lease|claim|reserv|owner|worker|instance|processing|flight|progress`)
	troubleName = regexp.MustCompile(`fail|error|lock|lease|claim|dead|abandon|discard|cancel|expir|archiv|retry|delet|duplicat`) // of a status
	leftName    = regexp.MustCompile(`left|remain`)
	// noStatusName matches columns that have few values, and are no status.
	noStatusName = regexp.MustCompile(`(id|version|rev|revision|name|type|key|by|no|number|format|codec|encoding|source|service)$|priorit|partition|shard|bucket|tenant|region|schema`)
	cursorName   = regexp.MustCompile(`^last(processed|published|sent|dispatched|relayed|acked)(position|id|offset|seq|sequence|eventid|messageid)$`)
	busyName     = regexp.MustCompile(`^(processing|sending|publishing|dispatching|delivering|running|in(progress|flight|process))$`)
	notMarkName  = regexp.MustCompile(`delet|lock|lease|claim|fail|error|dead|abandon|discard|cancel|expir|archiv|retry|attempt|block|start|updat`)
	outwardName  = regexp.MustCompile(`publish|dispatch|relay|forward|emit|produc`)
)

// Patterns for the words of a table's name.
var (
	outboxTable   = regexp.MustCompile(`out ?box|\b(outgoing|outbound) (event|message)`)
	eventsTable   = regexp.MustCompile(`event|message`)
	storeTable    = regexp.MustCompile(`(event|message) ?store|stored ?event|event journal`)
	neverTable    = regexp.MustCompile(`inbox|dead ?letter|\b(received|incoming|inbound|consumed|dead|dlq|failed)\b|\b(state|lock|lease|offset|cursor|consumer|error|attempt|setting|config|migration)s?$|` + copyTable)
	otherTable    = regexp.MustCompile(`audit|webhook|\bprocessed\b|\b(jobs?|tasks?|snapshots?( \w+)*|versions|activities|notifications?|(job|task) queue|(activity|change) ?logs?)$`)
	positionTable = regexp.MustCompile(`\b(offset|cursor|position|checkpoint|progress|watermark)s?\b`)
	wordStart     = regexp.MustCompile(`([a-z0-9])([A-Z])`)
	separators    = regexp.MustCompile(`[-_ ]+`)
)

// fold returns a name without its case style: createdAt, CreatedAt and created_at are all createdat.
func fold(name string) string { return strings.ToLower(separators.ReplaceAllString(name, "")) }

// words returns the words of a name in lower case, separated by spaces.
func words(name string) string {
	return strings.ToLower(separators.ReplaceAllString(wordStart.ReplaceAllString(name, "$1 $2"), " "))
}

// among returns the values that are one of the folded names, in the order of the names.
func among(values []string, names string) (found []string) {
	for name := range strings.FieldsSeq(names) {
		for _, v := range values {
			if fold(v) == name && !slices.Contains(found, v) {
				found = append(found, v)
			}
		}
	}
	return found
}

// isAmong reports whether a value is one of the folded names.
func isAmong(value, names string) bool { return among([]string{value}, names) != nil }

// matches reports whether one of the patterns matches the column's folded name.
func (c *column) matches(patterns ...*regexp.Regexp) bool {
	return slices.ContainsFunc(patterns, func(p *regexp.Regexp) bool { return p.MatchString(c.folded) })
}

// find returns the first column that fits, or nil. Generated columns never fit, because a slot does not send them.
func (r *relation) find(fits func(*column) bool) *column {
	for _, c := range r.columns {
		if !c.Generated && fits(c) {
			return c
		}
	}
	return nil
}

// has reports whether find finds a column.
func (r *relation) has(fits func(*column) bool) bool { return r.find(fits) != nil }

// named returns the column that fits and has the earliest of the folded names, or nil.
func (r *relation) named(names string, fits func(*column) bool) *column {
	for name := range strings.FieldsSeq(names) {
		if c := r.find(func(c *column) bool { return c.folded == name && fits(c) }); c != nil {
			return c
		}
	}
	return nil
}

// called returns the column, of any type, that has the earliest of the folded names, or nil.
func (r *relation) called(names string) *column {
	return r.named(names, func(*column) bool { return true })
}

// bareName returns the table's name without its schema.
func (r *relation) bareName() string {
	_, name, _ := strings.Cut(r.Name, ".")
	return name
}

// isNamedOutbox reports whether the table is called outbox, or holds the events of a schema that is.
func (r *relation) isNamedOutbox() bool {
	name := words(r.bareName())
	eventsOfSchema := outboxTable.MatchString(words(r.Name)) && eventsTable.MatchString(name)
	return outboxTable.MatchString(name) || eventsOfSchema
}
