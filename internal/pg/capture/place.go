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
