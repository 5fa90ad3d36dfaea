// Package keytypes lists types that are awkward to compare with a value, for tests of everything that finds a row by its key.
package keytypes

// SQL creates the types of All. The schema far is outside the search path.
const SQL = `CREATE SCHEMA far; CREATE EXTENSION citext SCHEMA far; CREATE EXTENSION ltree SCHEMA far;
	CREATE TYPE mood AS ENUM ('z', 'm', 'a'); CREATE DOMAIN known AS mood NOT NULL; CREATE DOMAIN well_known AS known;
	CREATE TYPE far.side AS ENUM ('z', 'm', 'a'); CREATE DOMAIN far.sided AS far.side;
	CREATE TYPE pair AS (m known, n int); CREATE DOMAIN paired AS pair; CREATE DOMAIN moods AS known[];
	CREATE DOMAIN login AS far.citext; CREATE DOMAIN own_login AS login; CREATE DOMAIN trail AS far.ltree;
	CREATE DOMAIN code AS varchar(3); CREATE DOMAIN own_code AS code; CREATE TYPE span AS RANGE (subtype = mood)`

// Type is a type with three of its values, in its order and as PostgreSQL writes them.
type Type struct {
	Name   string
	Values []string
}

// All returns the types.
func All() (all []Type) {
	add := func(values []string, names ...string) {
		for _, name := range names {
			all = append(all, Type{name, values})
		}
	}
	add([]string{"z", "m", "a"}, "mood", "known", "well_known", "far.side", "far.sided")
	add([]string{"{z}", "{z,a}", "{m}"}, "mood[]", "known[]", "moods")
	add([]string{"(z,2)", "(z,10)", "(a,1)"}, "pair", "paired")
	add([]string{"a", "B", "c"}, "far.citext", "own_login")
	add([]string{"a", "a.b", "b"}, "far.ltree", "trail", "own_code")
	add([]string{"{2}", "{2,1}", "{10}"}, "int[]")
	add([]string{"[z,m)", "[z,a)", "[m,a)"}, "span")
	return all
}
