package framework

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
)

// AuditEntry describes one request in the audit log. It omits the request body and the token.
type AuditEntry struct {
	// ID is the request ID that OpenBao assigned.
	ID string
	// Operation is read, update, list and so on.
	Operation string
	// Path is the request path without the /v1/ prefix.
	Path string
	// Error is set if OpenBao rejected the request before processing it.
	Error string
}

// auditEntryStart begins every entry of an audit file.
const auditEntryStart = `{"time":"`

// auditLog reads an audit file incrementally. All servers of a cluster write to the same file.
type auditLog struct {
	file string

	// mu guards the fields below.
	mu      sync.Mutex
	offset  int64
	entries []AuditEntry
}

func (b *OpenBao) enableAudit(ctx context.Context) error {
	in := map[string]any{"type": "file", "options": map[string]any{"file_path": b.audit.file}}
	if err := b.Root().Do(ctx, http.MethodPut, "sys/audit/file", in, nil); err != nil {
		return fmt.Errorf("enabling the audit device: %w", err)
	}
	return nil
}

// AuditEntries returns the audited requests in order, starting at index since. OpenBao logs a
// request before it responds. It does not log requests that arrive while it is sealed, exceed a
// rate limit, or address an unknown path without a token.
func (b *OpenBao) AuditEntries(since int) ([]AuditEntry, error) {
	if b.options.NoAudit || b.options.NoSetup {
		return nil, errors.New("reading the audit log: OpenBao was started without one")
	}
	return b.audit.entriesSince(since)
}

// CountRequests counts the entries of AuditEntries whose path ends in pathSuffix. An empty suffix
// matches all entries.
func (b *OpenBao) CountRequests(pathSuffix string) (int, error) {
	all, err := b.AuditEntries(0)
	if err != nil {
		return 0, err
	}
	n := 0
	for _, a := range all {
		if strings.HasSuffix(a.Path, pathSuffix) {
			n++
		}
	}
	return n, nil
}

func (l *auditLog) entriesSince(n int) ([]AuditEntry, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.readNewEntries(); err != nil {
		return nil, err
	}
	return slices.Clone(l.entries[min(n, len(l.entries)):]), nil
}

// readNewEntries parses the complete lines appended since the last call. The caller must hold mu.
func (l *auditLog) readNewEntries() error {
	f, err := os.Open(l.file)
	if err != nil {
		return fmt.Errorf("opening the audit log: %w", err)
	}
	defer func() { _ = f.Close() }()
	if _, err := f.Seek(l.offset, io.SeekStart); err != nil {
		return fmt.Errorf("reading the audit log: %w", err)
	}
	raw, err := io.ReadAll(f)
	if err != nil {
		return fmt.Errorf("reading the audit log: %w", err)
	}
	completeLines := raw[:bytes.LastIndexByte(raw, '\n')+1]
	l.offset += int64(len(completeLines))
	for line := range bytes.Lines(completeLines) {
		var entry struct {
			Type    string `json:"type"`
			Error   string `json:"error"`
			Request struct {
				ID        string `json:"id"`
				Operation string `json:"operation"`
				Path      string `json:"path"`
			} `json:"request"`
		}
		if !json.Valid(line) { // A killed server can leave part of an entry, to which another server appends.
			line = line[max(0, bytes.LastIndex(line, []byte(auditEntryStart))):]
		}
		if err := json.Unmarshal(line, &entry); err != nil {
			return fmt.Errorf("decoding a line of the audit log: %w", err)
		}
		if entry.Type == "request" {
			l.entries = append(l.entries, AuditEntry{
				ID: entry.Request.ID, Operation: entry.Request.Operation, Path: entry.Request.Path, Error: entry.Error,
			})
		}
	}
	return nil
}
