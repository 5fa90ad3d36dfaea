package slot

// The types of protocol messages. Source: "Message Formats" in PostgreSQL's manual.
const (
	msgCommandComplete  = 'C'
	msgCopyBothResponse = 'W'
	msgCopyData         = 'd'
	msgCopyDone         = 'c'
	msgError            = 'E'
	msgNotice           = 'N'
	msgNotification     = 'A'
	msgParameterStatus  = 'S'
	msgReadyForQuery    = 'Z'
	msgTerminate        = 'X'
)

// The first byte of a CopyData message says what it carries. Source: "Streaming Replication Protocol".
const (
	copyKeepalive = 'k'
	copyStatus    = 'r'
	copyXLogData  = 'w'
)

// The SQLSTATEs by which errors are told apart. Source: "PostgreSQL Error Codes".
const (
	protocolViolation          = "08P01"
	featureNotSupported        = "0A000"
	uniqueViolation            = "23505"
	readOnlyTransaction        = "25006"
	invalidPassword            = "28P01"
	serializationFailure       = "40001"
	insufficientPrivilege      = "42501"
	syntaxError                = "42601"
	undefinedObject            = "42704"
	duplicateObject            = "42710"
	configurationLimitExceeded = "53400"
	notInPrerequisiteState     = "55000"
	objectInUse                = "55006"
	queryCanceled              = "57014"
	databaseDropped            = "57P04"
)
