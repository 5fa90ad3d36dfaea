package drift

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// warnUnsent logs each mapped column that the slot does not send, once. The replication stream cannot tell such a column from one
// that the table does not have.
func (m *Monitor) warnUnsent(ctx context.Context, sql *pgx.Conn) error {
	read := m.columnsRead
	if read != nil && read.Equal(m.last) && read.ColumnsVersion == m.last.ColumnsVersion {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	unsent, err := m.source.ReadUnsent(ctx, sql, m.source.Outboxes)
	if err != nil {
		return err
	}
	for _, o := range m.source.Outboxes {
		for _, c := range unsent[o.Table.Name] {
			if key := [2]string{o.Table.Name, c.Name}; !m.warned[key] {
				m.warned[key] = true
				m.source.Log.Warn("the slot does not send a mapped column; events lack its value", "table", o.Table.Name, "column", c.Name,
					"reason", c.Reason(), "hint", "tidegate doctor prints the fix")
			}
		}
	}
	m.columnsRead = m.last
	return nil
}
