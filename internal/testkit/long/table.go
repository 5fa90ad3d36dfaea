package main

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// piece is a row of the table, or one of its parts.
type piece struct {
	suite     suite
	row, name string
	covers    []string // the folders and files whose tests and documents it reads
	needs     string   // what not every machine has
	command   string   // for bash
}

func (s suite) readTable() (pieces []piece, err error) {
	text, err := os.ReadFile(s.tablePath())
	if err != nil {
		return nil, err
	}
	for n, line := range strings.Split(string(text), "\n") {
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		parts, err := s.parseRow(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", s.tablePath(), n+1, err)
		}
		for _, p := range parts {
			if slices.ContainsFunc(pieces, func(other piece) bool { return other.isCalled(p.name) || other.isCalled(p.row) }) {
				return nil, fmt.Errorf("%s:%d: the name of %s is taken", s.tablePath(), n+1, p.name)
			}
		}
		pieces = append(pieces, parts...)
	}
	return pieces, nil
}

// parseRow returns a piece for each part of a row, so the table cannot leave out a part.
func (s suite) parseRow(line string) (parts []piece, err error) {
	cells := strings.SplitN(line, "|", 5)
	for i := range cells {
		cells[i] = strings.TrimSpace(cells[i])
	}
	if len(cells) < 5 || cells[0] == "" || cells[4] == "" {
		return nil, fmt.Errorf("%q is not name | parts | covers | needs | command", line)
	}
	count, err := strconv.Atoi(cells[1])
	if err != nil || count < 1 {
		return nil, fmt.Errorf("%q is no number of parts", cells[1])
	}
	whole := piece{suite: s, row: cells[0], name: cells[0], covers: strings.Fields(cells[2]), needs: cells[3], command: cells[4]}
	for _, path := range whole.covers {
		if _, err := os.Stat(path); err != nil {
			return nil, err
		}
	}
	if count == 1 {
		return []piece{whole}, nil
	}
	for n := 1; n <= count; n++ {
		part := whole
		part.name = fmt.Sprintf("%s-%d", whole.name, n)
		part.command = fmt.Sprintf("PART=%d/%d %s", n, count, whole.command)
		parts = append(parts, part)
	}
	return parts, nil
}

func (p piece) isCalled(name string) bool { return name == p.name || name == p.row }

// choose returns the named pieces and the parts of the named rows. Without names, it returns all.
func choose(pieces []piece, names []string) ([]piece, error) {
	if len(names) == 0 {
		return pieces, nil
	}
	for _, name := range names {
		if !slices.ContainsFunc(pieces, func(p piece) bool { return p.isCalled(name) }) {
			return nil, fmt.Errorf("no piece is called %s", name)
		}
	}
	return slices.DeleteFunc(pieces, func(p piece) bool { return !slices.ContainsFunc(names, p.isCalled) }), nil
}

func namesOf(pieces []piece) (names []string) {
	for _, p := range pieces {
		names = append(names, p.name)
	}
	return names
}
