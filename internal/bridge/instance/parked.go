package instance

import "time"

// ParkedStats counts unresolved rows: Parked those that cannot be published, Rows also those that wait behind them.
type ParkedStats struct {
	Rows, Parked int
	Oldest       time.Time // when the oldest was parked; zero if there is none
}

// ProblemParked is the restriction of a bridge that has parked rows. The bridge itself works.
const ProblemParked = "parked"

// ParkingFull explains that there is no room to park more rows.
const ParkingFull = "park.max_rows is reached, or 3/4 of the bucket's max_bytes: nothing more is published until parked rows are retried or discarded (tidegate parked list), or the limit is raised"
