package verify

import (
	"context"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
)

// ownBridge is a bridge in this process, which runs because no other held the slot.
type ownBridge struct {
	relay    *relay.Relay
	cancel   context.CancelFunc
	done     chan error // holds the result; whoever reads it puts it back
	reported bool       // ended has returned its error
}

// startOwn starts a bridge for the source of a Verifier. The caller must stop it. A start needs more connections than a session, so
// startOwn waits for that, for unusedAfter at most.
func startOwn(ctx context.Context, v *Verifier) (*ownBridge, error) {
	b, err := relay.New(v.ownConfig(), v.Source.Log)
	if err != nil {
		return nil, err
	}
	if v.Source.Polls() {
		v.Source.Log.Info("no bridge answers; running one in this process")
	} else {
		v.Source.Log.Info("no bridge holds the slot; running one in this process", "slot", v.Source.Slot.Slot)
	}

	starting, started := context.WithTimeout(ctx, unusedAfter)
	b.OnBegan(started)

	// Only stop ends it. If an interrupt did, ended would report that as a failure.
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	o := &ownBridge{relay: b, cancel: cancel, done: make(chan error, 1)}
	go func() {
		defer started()
		o.done <- b.RunOnce(ctx)
	}()
	<-starting.Done()
	return o, nil
}

// ended returns an error if the bridge has ended without being stopped.
func (o *ownBridge) ended() error {
	select {
	case err := <-o.done:
		o.done <- err
		o.reported = true
		if err == nil {
			err = errors.New("the bridge in this process stopped unexpectedly")
		}
		return err
	default:
		return nil
	}
}

// stop ends the bridge, and returns its error unless ended has done so. o may be nil.
func (o *ownBridge) stop() error {
	if o == nil {
		return nil
	}
	o.cancel()
	err := <-o.done
	o.done <- err
	if o.reported {
		err = nil
	}
	return err
}
