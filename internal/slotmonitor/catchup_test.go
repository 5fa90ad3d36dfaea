package slotmonitor

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// A look at the start of a session would otherwise keep the shared connection until the first confirmation, and the drift check would open another.
func TestAReaderThatBeginsDuringTheWaitNeedNotConfirm(t *testing.T) {
	var stored decoder.LSN
	begins := func() decoder.LSN {
		defer func() { stored = 100 }()
		return stored
	}
	reader := readerProgress{stored: begins, maxWait: time.Minute}
	if reached, err := reader.reaches(t.Context(), nil, &Slot{Holder: &Holder{}}, 100); !reached || err != nil {
		t.Errorf("reaches = %v, %v; want true without a statement", reached, err)
	}
}
