package remove

import "testing"

func TestOnlyAPublicationThatIsLeftToItsOwnerNeedsNoProof(t *testing.T) {
	var left, owned, role Removal
	left.dropPublication(nil, publication{Name: "p"})
	owned.dropPublication(nil, publication{Name: "p", Owned: true})
	role.addSQL(nil, "schema s", "DROP SCHEMA s", false)
	if left.needsProof() || !owned.needsProof() || !role.needsProof() {
		t.Errorf("left to its owner: %t, owned: %t, another step by hand: %t", left.needsProof(), owned.needsProof(), role.needsProof())
	}
}
