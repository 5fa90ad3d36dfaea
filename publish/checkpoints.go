package publish

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nuid"
)

// Bucket is the KV bucket that holds the checkpoint of each source.
const Bucket = "tidegate"

// Checkpoints reads and writes the checkpoint of one source. Verify may run concurrently with Save, but nothing may run
// concurrently with Load.
type Checkpoints struct {
	conn *Conn
	kv   jetstream.KeyValue
	// writer identifies this process.
	writer string

	// lock is held during the requests of Save and Verify. Unlike a mutex, it lets a fake clock advance meanwhile.
	lock   chan struct{}
	source string
	// revision belongs to the entry that was last read or written.
	revision uint64
	// known is that entry. To find an older one means that NATS has lost writes.
	known *Checkpoint
}

// OpenCheckpoints opens the bucket. If it does not exist, it is created with storage, and with replicas as in StreamConfig.
func OpenCheckpoints(ctx context.Context, c *Conn, replicas int, storage jetstream.StorageType) (*Checkpoints, error) {
	kv, err := c.js.KeyValue(ctx, Bucket)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		err = c.createBucket(ctx, jetstream.KeyValueConfig{
			Bucket:      Bucket,
			Description: "tidegate: the checkpoint of each source",
			Replicas:    replicas,
			Storage:     storage,
			MaxBytes:    c.checkpointsBytes,
		})
		if err == nil {
			kv, err = c.js.KeyValue(ctx, Bucket)
		}
	}
	if err != nil {
		return nil, streamError("KV_"+Bucket, c.explainSilence(err))
	}
	return &Checkpoints{conn: c, kv: kv, writer: nuid.Next(), lock: make(chan struct{}, 1)}, nil
}

// Load returns the checkpoint of a source as the bucket's leader has it, nil if there is none. From then on, Save treats every
// other writer as a conflict.
//
// Load may be called again for the same source. An entry that was deleted or set back since is then a *LostCheckpointError. An entry that
// cannot be decoded, or belongs to another source, is a *CheckpointError.
func (c *Checkpoints) Load(ctx context.Context, source string) (*Checkpoint, error) {
	if err := checkSource(source); err != nil {
		return nil, err
	}
	c.source = source
	var cp *Checkpoint
	err := ConfirmLoss(ctx, nil, func() (err error) {
		cp, err = c.load(ctx)
		return err
	})
	return cp, err
}

// load is one attempt of Load. After an error, revision and known are unchanged, so that ConfirmLoss can repeat it.
func (c *Checkpoints) load(ctx context.Context) (*Checkpoint, error) {
	source := c.source
	data, revision, err := c.read(ctx)
	if err != nil {
		return nil, err
	}
	if data == nil {
		if err := c.gone(); err != nil {
			return nil, err
		}
		c.revision = revision
		return nil, nil
	}
	cp, _, err := decodeCheckpoint(data)
	switch {
	case err != nil:
		return nil, &CheckpointError{Source: source, Err: err}
	case cp.Source != source:
		return nil, &CheckpointError{Source: source, Err: fmt.Errorf("it belongs to source %q", cp.Source)}
	case c.isBehind(cp):
		return nil, c.setBack(cp)
	}
	c.revision, c.known = revision, copied(cp)
	return cp, nil
}

// Verify checks that the entry is still the one that was last read or written. The error is a *LostCheckpointError if it was
// deleted or set back, and a *ConflictError if another process has written it. Verify changes nothing. It asks once, so a loss needs
// ConfirmLoss. Before any entry was read or written, it returns nil.
func (c *Checkpoints) Verify(ctx context.Context) error {
	c.lock <- struct{}{}
	defer func() { <-c.lock }()
	if c.known == nil {
		return nil
	}
	data, revision, err := c.read(ctx)
	if err != nil || revision == c.revision {
		return err
	}
	return c.checkUnexpectedRevision(data, revision)
}

// checkUnexpectedRevision returns an error for an entry at an unexpected revision, unless it is a write of this process that was applied
// late. data is nil if there is no entry. An older entry is a loss regardless of its writer, and one that cannot be decoded is a conflict.
func (c *Checkpoints) checkUnexpectedRevision(data []byte, revision uint64) error {
	if data == nil && c.known != nil {
		return c.gone()
	}
	cp, writer, err := decodeCheckpoint(data)
	switch {
	case err == nil && c.isBehind(cp):
		return c.setBack(cp)
	case err != nil || writer != c.writer:
		return &ConflictError{Source: c.source, Revision: revision}
	}
	return nil
}

func (c *Checkpoints) isBehind(cp *Checkpoint) bool { return c.known != nil && cp.Behind(c.known) }

func (c *Checkpoints) setBack(cp *Checkpoint) error {
	return &LostCheckpointError{Source: c.source, Reason: "it was reset to an older state", Known: c.known, Now: cp}
}

// gone returns the error for a deleted entry, nil if there was none before.
func (c *Checkpoints) gone() error {
	if c.known == nil {
		return nil
	}
	return &LostCheckpointError{Source: c.source, Reason: "the key " + c.source + " of KV bucket " + Bucket + " was deleted", Known: c.known}
}

// copied returns a shallow copy. That is enough, because the maps of a checkpoint are replaced and never changed.
func copied(cp *Checkpoint) *Checkpoint { return new(*cp) }

// Lock is the start lock of the source's slot. Check fails once the process has lost it.
type Lock interface{ Check(context.Context) error }

// Save writes the checkpoint, unless the lock is lost. The error is a *ConflictError if another process has written the entry, and a *LostCheckpointError if
// the entry was deleted or set back. After any other error the outcome is unknown, and the next Save resolves it.
func (c *Checkpoints) Save(ctx context.Context, lock Lock, cp *Checkpoint) error {
	if err := lock.Check(ctx); err != nil {
		return err
	}
	if cp.Source != c.source {
		return fmt.Errorf("write checkpoint of source %q: %q was loaded", cp.Source, c.source)
	}
	data, err := cp.encode(c.writer)
	if err != nil {
		return err
	}

	c.lock <- struct{}{}
	defer func() { <-c.lock }()

	// A second attempt is needed if an earlier write of this process was applied late: the entry's revision is then a newer one.
	for range 2 {
		revision, writeErr := c.update(ctx, data)
		if writeErr == nil {
			c.revision, c.known = revision, copied(cp)
			return nil
		}

		var written bool
		err := ConfirmLoss(ctx, nil, func() (err error) {
			written, err = c.settle(ctx, data)
			return err
		})
		if written {
			c.known = copied(cp)
		}
		if err != nil || written {
			return err
		}
		if !isWrongRevision(writeErr) {
			return fmt.Errorf("write checkpoint of source %q: %w", c.source, writeErr)
		}
	}
	return fmt.Errorf("write checkpoint of source %q: %w", c.source, errIncomplete)
}

func (c *Checkpoints) update(ctx context.Context, data []byte) (revision uint64, err error) {
	ctx, cancel := c.conn.bounded(ctx)
	defer cancel()
	revision, err = c.kv.Update(ctx, c.source, data, c.revision)
	return revision, causeOf(ctx, err)
}

// settle reads the entry after a failed write, and reports whether data was written after all. It adopts a new revision only if this
// process wrote it, which may also have been an earlier Save. The caller holds the lock.
func (c *Checkpoints) settle(ctx context.Context, data []byte) (written bool, err error) {
	current, revision, err := c.read(ctx)
	if err != nil || revision == c.revision {
		return false, err
	}
	if err := c.checkUnexpectedRevision(current, revision); err != nil {
		return false, err
	}
	c.revision = revision
	return bytes.Equal(current, data), nil
}

// read returns the entry, nil if it does not exist or was deleted, and the revision that the next write must expect.
func (c *Checkpoints) read(ctx context.Context) (data []byte, revision uint64, err error) {
	m, err := c.conn.getMsg(ctx, "KV_"+Bucket, msgGet{LastFor: "$KV." + Bucket + "." + c.source})
	if c.known != nil && errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, 0, &LostCheckpointError{Source: c.source, Reason: "KV bucket " + Bucket + " was deleted", Known: c.known}
	}
	if err != nil {
		return nil, 0, fmt.Errorf("read checkpoint of source %q: %w", c.source, err)
	}
	switch {
	case m == nil:
		return nil, 0, nil
	case m.Header.Get("KV-Operation") != "":
		return nil, m.Seq, nil
	case len(m.Data) == 0: // the key exists, but its value is no checkpoint
		return []byte{}, m.Seq, nil
	}
	return m.Data, m.Seq, nil
}

// checkSource returns an error unless name is a valid KV key. It is stricter than NATS, which also allows '/' and '='.
func checkSource(name string) error {
	for i := range len(name) {
		c := name[i]
		isLetter := (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z')
		isDigit := c >= '0' && c <= '9'
		isSeparator := c == '-' || c == '_' || c == '.'
		if !isLetter && !isDigit && !isSeparator {
			return fmt.Errorf("check source name %q: %q is not allowed; use letters, digits, '-', '_' and '.' in source.name", name, c)
		}
	}
	hasEmptyToken := slices.Contains(strings.Split(name, "."), "")
	if hasEmptyToken {
		return fmt.Errorf("check source name %q: source.name must not be empty, begin or end with '.', or contain '..'", name)
	}
	return nil
}

// isWrongRevision reports whether a write failed because the entry was not at the expected revision.
func isWrongRevision(err error) bool {
	var refusal *jetstream.APIError
	return errors.As(err, &refusal) && (refusal.ErrorCode == codeWrongLastSequence || refusal.ErrorCode == codeWrongLastSequenceReplicated)
}
