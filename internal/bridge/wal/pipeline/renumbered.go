package pipeline

import (
	"context"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// renumberedIndex is the first index in a transaction that is sent again without its changes of tables, because their publication was
// dropped. Its outbox rows cannot have their old positions, and with lower ones they would count as stored.
const renumberedIndex = 1 << 31

// readRenumbered prepares for the transactions whose rows count from renumberedIndex: those from the checkpoint up to Ledger.Renumbered. It
// tells the receiver that range, and the transformer which of their messages are stored, by commit and message id. It is called before
// either of them takes a row.
func (s *Session) readRenumbered(ctx context.Context) error {
	if s.ledger.Renumbered == 0 {
		return nil
	}
	commits := changes.Range{From: s.saved.Confirmable, To: s.ledger.Renumbered}
	s.receiver.renumbered = &commits
	s.transformer.Renumbered = map[instance.CommitRow]uint64{}
	for _, st := range s.o.Streams {
		if st == s.bucket {
			continue
		}
		state, err := st.Info(ctx)
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
		after, err := history.Before(ctx, st, state, s.saved.Source, func(p event.Position) bool { return p.Commit >= commits.From })
		if err != nil {
			return errorpolicy.FromNATS(err)
		}
		for m, err := range st.Read(ctx, min(after, s.saved.Streams[st.Name].Seq), state.Last) {
			if err != nil {
				return errorpolicy.FromNATS(err)
			}
			if commit := m.Position().Commit; commits.Has(commit) {
				s.transformer.Renumbered[instance.CommitRow{Commit: commit, MsgID: m.MsgID()}] = m.Seq
			}
		}
	}
	return nil
}
