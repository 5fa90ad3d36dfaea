package inbox

import "sync"

// sharedStatement lets goroutines share a statement. Those that arrive while one statement runs form the next one.
type sharedStatement[T, R any] struct {
	run func([]T) (R, error)

	// running is held during a statement.
	running sync.Mutex
	mu      sync.Mutex
	next    *round[T, R]
}

// round holds the items of one statement, and its result once done is closed.
type round[T, R any] struct {
	items  []T
	done   chan struct{}
	result R
	err    error
}

// do returns the result of a statement that has begun after the call, and that includes items.
func (s *sharedStatement[T, R]) do(items ...T) (R, error) {
	s.mu.Lock()
	isFirst := s.next == nil
	if isFirst {
		s.next = &round[T, R]{done: make(chan struct{})}
	}
	r := s.next
	r.items = append(r.items, items...)
	s.mu.Unlock()

	// The first caller runs the statement for all. Others can join its round while it waits for the statement before.
	if isFirst {
		s.running.Lock()
		s.mu.Lock()
		s.next = nil
		s.mu.Unlock()
		r.result, r.err = s.run(r.items)
		s.running.Unlock()
		close(r.done)
	}

	<-r.done
	return r.result, r.err
}
