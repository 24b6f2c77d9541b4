// Package text formats human-readable output for terminals, logs and tickets:
//
//   - Output is ASCII, except for external input. Control characters are escaped, as in \x1b.
//   - Only status labels and headings are colored, and color never carries additional information.
//   - Paragraphs wrap with a hanging indent. Words, hashes and quoted strings are never split.
//   - Table rows and standalone commands never wrap, so that commands can be pasted.
//
// The package performs no I/O and is independent of the content that it formats.
package text

import (
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
	"unicode"
	"unicode/utf8"
)

// Style holds the formatting options of a Page.
type Style struct {
	// Color enables ANSI SGR sequences. Set it only for terminals.
	Color bool
	// Width is the line width in columns. Zero means 80, and the minimum is 40.
	Width int
}

// Color is an ANSI SGR escape sequence.
type Color string

// Supported colors and text attributes.
const (
	Bold   Color = "\x1b[1m"
	Red    Color = "\x1b[1;31m"
	Green  Color = "\x1b[32m"
	Yellow Color = "\x1b[33m"
	Dim    Color = "\x1b[2m"
)

// Page accumulates formatted text.
type Page struct {
	b     strings.Builder
	color bool
	width int
}

// NewPage returns an empty page.
func NewPage(s Style) *Page {
	if s.Width == 0 {
		s.Width = 80
	}
	return &Page{color: s.Color, width: max(s.Width, 40)}
}

func (p *Page) String() string { return p.b.String() }

// Blank writes an empty line.
func (p *Page) Blank() { p.b.WriteByte('\n') }

// Heading starts a section, separated from any previous text by an empty line.
func (p *Page) Heading(text string) {
	if p.b.Len() > 0 {
		p.Blank()
	}
	for line := range strings.Lines(p.wrapParagraph("", 0, text)) {
		p.writeColored(Bold, line, len(line)-1)
	}
}

// Paragraph writes prefix, which is never split, followed by the wrapped text. Continuation lines
// are indented by indent columns.
func (p *Page) Paragraph(prefix string, indent int, text string) {
	p.b.WriteString(p.wrapParagraph(prefix, indent, text))
}

// Labeled writes a paragraph prefixed with a colored status label. The paragraphs of labels with at
// most five letters are aligned.
func (p *Page) Labeled(c Color, label, text string) {
	const column = 6
	p.writeColored(c, p.wrapParagraph(fmt.Sprintf("%-*s ", column-1, label), column, text), len(label))
}

// writeColored writes text and colors its first n bytes.
func (p *Page) writeColored(c Color, text string, n int) {
	if p.color && n > 0 {
		text = string(c) + text[:n] + "\x1b[0m" + text[n:]
	}
	p.b.WriteString(text)
}

// Command writes a command without wrapping, so that it can be pasted.
func (p *Page) Command(indent int, command string) {
	p.b.WriteString(strings.TrimRight(strings.Repeat(" ", indent)+Escape(command), " ") + "\n")
}

// Field is a name-value pair.
type Field struct{ Name, Value string }

// Fields writes names and values in two columns. It omits fields with empty values.
func (p *Page) Fields(fields ...Field) {
	column := 0
	for _, f := range fields {
		if f.Value != "" {
			column = max(column, 2+utf8.RuneCountInString(f.Name)+2)
		}
	}
	for _, f := range fields {
		if f.Value != "" {
			p.Paragraph(fmt.Sprintf("  %-*s", column-2, f.Name), column, f.Value)
		}
	}
}

// Table writes aligned rows. The first row is the header, and empty cells appear as "-". If
// afterRow is not nil, it is called after each data row with the row's index and may write to the
// page.
func (p *Page) Table(rows [][]string, afterRow func(i int)) {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			if cells[i] = strings.Join(splitWords(cell), " "); cell == "" {
				cells[i] = "-"
			}
		}
		fmt.Fprintln(w, "  "+strings.Join(cells, "\t"))
	}
	_ = w.Flush() // writing to a strings.Builder cannot fail
	i := 0
	for line := range strings.Lines(b.String()) {
		p.b.WriteString(strings.TrimRight(line, " \n") + "\n")
		if afterRow != nil && i > 0 {
			afterRow(i)
		}
		i++
	}
}

// wrapParagraph returns the wrapped text, which always has at least one line.
func (p *Page) wrapParagraph(prefix string, indent int, text string) string {
	var b strings.Builder
	line, used := prefix, utf8.RuneCountInString(prefix) // used counts columns
	hasWord := false
	for _, w := range splitWords(text) {
		n := utf8.RuneCountInString(w)
		if hasWord {
			n++
		}
		// Move an overlong word to the next line only if that line has more space.
		if used+n > p.width && (hasWord || used > indent) {
			b.WriteString(strings.TrimRight(line, " ") + "\n")
			line, used, hasWord = strings.Repeat(" ", indent), indent, false
			n = utf8.RuneCountInString(w)
		}
		if hasWord {
			line += " "
		}
		line, used, hasWord = line+w, used+n, true
	}
	return b.String() + strings.TrimRight(line, " ") + "\n"
}

// splitWords splits text into escaped, unbreakable units: words, and strings quoted with ' or `.
func splitWords(text string) []string {
	fields := strings.Fields(text)
	var units []string
	for i := 0; i < len(fields); {
		end := countQuotedFields(fields[i:])
		units = append(units, Escape(strings.Join(fields[i:i+end], " ")))
		i += end
	}
	return units
}

// countQuotedFields returns the number of fields in the quoted string that starts at fields[0]. It
// returns 1 if fields[0] does not open a quoted string or the string is unterminated.
func countQuotedFields(fields []string) int {
	opening := strings.TrimLeft(fields[0], "(")
	if opening == "" || opening[0] != '\'' && opening[0] != '`' {
		return 1
	}
	quote := opening[:1]
	for i, f := range fields {
		if i == 0 {
			f = opening[1:]
		}
		if strings.HasSuffix(strings.TrimRight(f, ".,;:)?!"), quote) {
			return i + 1
		}
	}
	return 1
}

// FormatList formats numbers as "1, 2, 3", or returns "none" for an empty list.
func FormatList[N int | int32 | int64](numbers []N) string {
	if len(numbers) == 0 {
		return "none"
	}
	return strings.Trim(strings.ReplaceAll(fmt.Sprint(numbers), " ", ", "), "[]")
}

// Escape replaces non-printable characters and invalid UTF-8 bytes with ASCII escape sequences.
func Escape(text string) string {
	var b strings.Builder
	for i, r := range text {
		switch {
		case r == utf8.RuneError && !strings.HasPrefix(text[i:], string(r)):
			fmt.Fprintf(&b, `\x%02x`, text[i])
		case unicode.IsPrint(r):
			b.WriteRune(r)
		default:
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}
