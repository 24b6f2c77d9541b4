package cli

import (
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/baokms/baokms/internal/text"
)

// TerminalColumns returns the terminal width of w, or false if w is not a terminal.
func TerminalColumns(w io.Writer) (int, bool) {
	f, ok := w.(*os.File)
	if !ok {
		return 0, false
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	switch {
	case err != nil:
		return 0, false
	case size.Col == 0:
		return 80, true
	}
	return int(size.Col), true
}

// maxTextWidth limits the line length on wide terminals, for readability.
const maxTextWidth = 100

// TextStyle returns the style for reports on w. Color requires a terminal and an unset NO_COLOR.
func TextStyle(w io.Writer, getenv func(string) string) text.Style {
	columns, terminal := TerminalColumns(w)
	if !terminal {
		return text.Style{}
	}
	return text.Style{
		Color: getenv("NO_COLOR") == "" && getenv("TERM") != "dumb",
		Width: min(columns, maxTextWidth),
	}
}

// Progress displays a single-line progress indicator on a terminal. The zero value displays
// nothing. It is safe for concurrent use.
type Progress struct {
	mu         sync.Mutex
	w          io.Writer
	width      int
	lastUpdate time.Time
}

// NewProgress returns a progress indicator that writes to w, typically standard error. The
// indicator is disabled unless w is a terminal that supports cursor control.
func NewProgress(w io.Writer, getenv func(string) string) *Progress {
	if columns, terminal := TerminalColumns(w); terminal && getenv("TERM") != "dumb" {
		return &Progress{w: w, width: columns}
	}
	return &Progress{}
}

// Show replaces the progress line, truncated to the terminal width. It drops updates that arrive
// within 200 ms of the previous one.
func (p *Progress) Show(format string, values ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.w == nil || time.Since(p.lastUpdate) < 200*time.Millisecond {
		return
	}
	p.lastUpdate = time.Now()
	line := []rune(text.Escape(fmt.Sprintf(format, values...)))
	_, _ = fmt.Fprintf(p.w, "\r%s\x1b[K", string(line[:min(len(line), p.width-1)]))
}

// Clear erases the progress line. Call it before printing other output.
func (p *Progress) Clear() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.w != nil && !p.lastUpdate.IsZero() {
		_, _ = fmt.Fprint(p.w, "\r\x1b[K")
		p.lastUpdate = time.Time{}
	}
}
