package pgquote

import "testing"

func TestQuoting(t *testing.T) {
	before, _, _ := Cut(`DROP "a; -- b", E'\\''; -- '; -- why`, "; -- ")
	for _, c := range [][2]string{
		{Table(`a"b.c.d`), `"a""b"."c.d"`},
		{Literal("it's"), `'it''s'`},
		{Literal("\\'\n\xff"), `E'\\''\x0a` + "\xff'"},
		{Literal("ä\x0081a"), `E'ä\x81a'`},
		{SetOff(`ALTER TABLE "a;" RENAME "b c" TO U&"\000A";`), "ALTER TABLE \"a;\"\nRENAME \"b c\" TO U&\"\\000A\";"},
		{Dollar("", "a$"), "$_$a$$_$"},
		{Dollar("t", "$t$ $t_"), "$t__$$t$ $t_$t__$"},
		{Comment("a\r\nb"), `-- a\x0d\x0ab`},
		{Printable("the role's \"a\\\nü\""), `the role's U&"a\\\000Aü"`},
		{ASCII(Printable("\"\nü😀\", '\"ü\\', E'\\\\ü'")), `U&"\000A\00FC\+01F600", E'"\u00FC\\', E'\\\u00FC'`},
		{before, `DROP "a; -- b", E'\\''; -- '`},
	} {
		if c[0] != c[1] {
			t.Errorf("got %s, want %s", c[0], c[1])
		}
	}
}
