package prefetch

import (
	"bytes"
	"os"
	"syscall"
	"testing"
	"unsafe"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestAPrefetchBeyondReadableMemoryChangesNothing(t *testing.T) {
	page := os.Getpagesize()
	memory, err := syscall.Mmap(-1, 0, 2*page, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_ANON|syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Munmap(memory) })
	if err := syscall.Mprotect(memory[page:], syscall.PROT_NONE); err != nil {
		t.Fatal(err)
	}
	want := bytes.Repeat([]byte{'a'}, page)
	copy(memory, want)

	Message(&event.Message{Subject: unsafe.String(&memory[page-1], 1), Body: memory[:page]})
	Message(&event.Message{})
	Value[event.Message](nil)
	if !bytes.Equal(memory[:page], want) {
		t.Error("the memory has changed")
	}
}
