package decoder_test

import (
	"fmt"
	"log"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// This example decodes a transaction that inserts one row. Package slot reads such messages from a server, and decodes them for you.
func Example() {
	const (
		commitLSN = "\x00\x00\x00\x00\x01\x50\x00\x00"
		endLSN    = "\x00\x00\x00\x00\x01\x50\x00\x30"
		timestamp = "\x00\x02\xea\x47\x0a\xe9\x40\x00"
		xid       = "\x00\x00\x02\xe5"
		tableOID  = "\x00\x00\x40\x01"
		textType  = "\x00\x00\x00\x19\xff\xff\xff\xff"
	)
	session := []string{
		"B" + commitLSN + timestamp + xid,
		"R" + tableOID + "public\x00orders\x00d\x00\x02" + "\x01id\x00" + textType + "\x00note\x00" + textType,
		"I" + tableOID + "N\x00\x02" + "t\x00\x00\x00\x041001" + "n",
		"C\x00" + commitLSN + endLSN + timestamp,
	}

	// One Decoder reads the whole session, because a row refers to the earlier message that describes its table.
	d := decoder.New()
	var m decoder.Message
	for _, data := range session {
		if err := d.Decode([]byte(data), &m); err != nil {
			log.Fatal(err)
		}
		switch m.Kind {
		case decoder.KindInsert:
			fmt.Println("insert into", m.Relation.Name)
			for i, value := range m.New { // the next Decode reuses this memory, so copy what you keep
				if name := m.Relation.Columns[i].Name; value.Kind == decoder.ValueNull {
					fmt.Printf("  %s is NULL\n", name)
				} else {
					fmt.Printf("  %s = %s\n", name, value.Data)
				}
			}
		case decoder.KindCommit:
			fmt.Println("once the row is stored, confirm", m.Commit.EndLSN)
		}
	}
	// Output:
	// insert into orders
	//   id = 1001
	//   note is NULL
	// once the row is stored, confirm 0/1500030
}
