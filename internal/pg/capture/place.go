package capture

// placeDigest identifies the definition of tidegate.place. It ignores the schema of PostGIS and the line ends.
const placeDigest = `EXISTS (SELECT FROM pg_proc WHERE pronamespace = to_regnamespace('tidegate') AND proname = 'place'
        AND left(encode(sha256(convert_to(regexp_replace(prosrc, '("([^"]|"")*"|[[:alnum:]_]+)[.]|[[:space:]]', '', 'g'), 'UTF8')), 'hex'), 16)`

// SQL conditions that tidegate.place has the definition of an earlier release.
const (
	// UnprojectedPlace is that of 0.3.0 and earlier, which can choose another point than the bridge.
	UnprojectedPlace = placeDigest + " = 'cf1d54c66263c72d')"
	// IndirectPlace is that of 0.4.0, which calls tidegate.previous_place.
	IndirectPlace = placeDigest + " = '26c78e90c100fdf3')"
)

// DumpsNested is the SQL condition that a row of pg_proc is tidegate.place or tidegate.previous_place as 0.12.0 and earlier have installed
// them. They crash the server on deeply nested collections.
const DumpsNested = `pronamespace = to_regnamespace('tidegate') AND proname IN ('place', 'previous_place') AND strpos(prosrc, 'ST_Dump(shape) WHERE NOT') > 0`

// CrashingPlace is the SQL condition that such a function exists.
const CrashingPlace = "EXISTS (SELECT FROM pg_proc WHERE " + DumpsNested + ")"

// LosesHeights is the SQL condition that a row of pg_proc is one of these functions as 0.13.0 and earlier have installed them. Outside EPSG:4326,
// a height that is not finite costs a shape its place.
const LosesHeights = `pronamespace = to_regnamespace('tidegate') AND proname IN ('place', 'previous_place') AND strpos(prosrc, 'ST_Transform(whole, 4326)') > 0`
