package event

import "github.com/tidegate-cdc/tidegate/decoder"

// The built-in types that need special treatment, by their OID in pg_type. A user-defined type that is not a domain
// over one of them, such as an enumeration, is accepted as text without checks.
const (
	oidBool        = 16
	oidBytea       = 17
	oidChar        = 18
	oidName        = 19
	oidInt8        = 20
	oidInt2        = 21
	oidInt4        = 23
	oidText        = 25
	oidJSON        = 114
	oidXML         = 142
	oidFloat4      = 700
	oidFloat8      = 701
	oidFloat8Array = 1022
	oidBpchar      = 1042
	oidVarchar     = 1043
	oidTimestamp   = 1114
	oidTimestamptz = 1184
	oidNumeric     = 1700
	oidUUID        = 2950
	oidJSONB       = 3802

	oidFirstOfUsers = 16384
)

// typeOf returns the type of a relation's column. For a domain it returns the underlying type, or 0 if that needs no
// special treatment.
func typeOf(c decoder.Column) uint32 {
	return map[string]uint32{
		"": c.TypeOID, "bytea": oidBytea, "text": oidText, "varchar": oidVarchar, "bpchar": oidBpchar, "json": oidJSON, "jsonb": oidJSONB,
		"xml": oidXML, "float4": oidFloat4, "float8": oidFloat8, "_float8": oidFloat8Array, "timestamp": oidTimestamp,
		"timestamptz": oidTimestamptz, "uuid": oidUUID, "bool": oidBool, "int2": oidInt2, "int4": oidInt4, "int8": oidInt8, "numeric": oidNumeric,
	}[c.BaseType]
}

// notText returns why a type cannot be used as an identifier, or "". Its text may not be valid in a header or subject,
// or may differ between two readings of the same value.
func notText(oid uint32) string {
	switch oid {
	case oidBytea:
		return "type bytea cannot be used"
	case oidJSON, oidJSONB:
		return "type json cannot be used"
	case oidXML:
		return "type xml cannot be used"
	case oidFloat4, oidFloat8:
		return "a floating-point type cannot be used"
	}
	return ""
}

func notTimestamp(oid uint32) string {
	isTime := oid == oidTimestamptz || oid == oidTimestamp || oid == oidInt8
	if isTime || oid >= oidFirstOfUsers {
		return ""
	}
	return "a type other than timestamptz, timestamp or bigint cannot be used"
}

func notFloats(oid uint32) string {
	if oid == oidFloat8Array {
		return ""
	}
	return "a type other than float8[] cannot be used"
}

func isJSON(oid uint32) bool { return oid == oidJSON || oid == oidJSONB }

func isNumber(oid uint32) bool {
	switch oid {
	case oidInt2, oidInt4, oidInt8, oidNumeric, oidFloat4, oidFloat8:
		return true
	}
	return false
}

func notJSONText(oid uint32) string {
	switch oid {
	case oidText, oidVarchar, oidBpchar, oidBytea:
		return ""
	}
	if isJSON(oid) || oid >= oidFirstOfUsers {
		return ""
	}
	return "a type other than jsonb, json, text or bytea cannot be used"
}
