package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxFile is the size of the largest configuration, secret, key or certificate file.
const maxFile = 1 << 20

var errTooLarge = errors.New("it is larger than the limit")

// ReadText returns the text of r as UTF-8 without a byte order mark. It refuses more than limit bytes, and reads no further.
func ReadText(r io.Reader, limit int64) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(data)) > limit {
		return nil, fmt.Errorf("%w of %s", errTooLarge, formatSize(limit))
	}

	if utf8.Valid(data) { // it needs no copy
		return bytes.TrimPrefix(data, []byte("\ufeff")), nil
	}
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return text, err
}

// ReadFile opens a file, and reads it with ReadText. Its error is an *fs.PathError.
func ReadFile(name string, limit int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := ReadText(f, limit)
	if errors.Is(err, errTooLarge) {
		err = &fs.PathError{Op: "read", Path: name, Err: err}
	}
	return data, err
}

// ReadSecret returns the secret in a file, without the line break and blank lines after it. Spaces on the secret's own line
// belong to it. An empty file and one above 1 MiB are refused.
func ReadSecret(name string) (string, error) {
	data, err := ReadFile(name, maxFile)
	if err != nil {
		return "", err
	}

	text := string(data)
	end := len(strings.TrimRight(text, " \t\r\n"))
	if i := strings.IndexAny(text[end:], "\r\n"); i >= 0 {
		text = text[:end+i]
	}
	if text == "" {
		return "", &fs.PathError{Op: "read", Path: name, Err: errors.New("the file is empty")}
	}
	return text, nil
}

// checkFile tries a file that a library will read without a limit. A pipe is left alone, because it can be read only once.
func checkFile(name string) error {
	if isPipe(name) {
		return nil
	}
	_, err := ReadFile(name, maxFile)
	return err
}

func isRegular(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

func isPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&fs.ModeNamedPipe != 0
}
