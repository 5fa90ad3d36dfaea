package console_test

import (
	"os"
	"os/exec"
	"testing"
)

func TestListsOfThePageKeepTheOrderOfTheStreams(t *testing.T) {
	t.Parallel()
	const script = "page/lists.test.js"
	for _, file := range []string{script, "page/src/lists.js"} { // so that go test notices when they change
		if _, err := os.Stat(file); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := exec.CommandContext(t.Context(), "node", script).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
