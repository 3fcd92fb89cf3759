package main

import (
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
)

// table is text in columns. A column whose name starts with '>' is right-aligned.
type table struct {
	header []string
	rows   [][]cell
}

func newTable(header ...string) *table { return &table{header: header} }

// styled is a cell that is already clean and may have escape sequences. Use it only in the last
// column, because they have no width.
type styled string

// whole is a cell that people copy and that may have spaces, such as a document's id or a path. It stays on one line.
type whole string

func (t *table) add(values ...any) {
	row := make([]cell, len(values))
	for i, value := range values {
		switch value := value.(type) {
		case styled:
			row[i] = cell{text: string(value)}
		case whole:
			row[i] = cell{text: display.Clean(string(value)), whole: true}
		default:
			row[i] = cell{text: display.Clean(fmt.Sprint(value))}
		}
	}
	t.rows = append(t.rows, row)
}

// render writes the table so that it fits the terminal: see grid.arrange.
func (t *table) render(w io.Writer) error {
	headings := make([]cell, len(t.header))
	rightAligned := map[int]bool{}
	for i, name := range t.header {
		headings[i].text, rightAligned[i] = strings.CutPrefix(name, ">")
	}
	columns := terminalWidth(w)
	all := grid{rows: append([][]cell{headings}, t.rows...), rightAligned: rightAligned}
	var parts []string
	for _, part := range all.arrange(columns) {
		parts = append(parts, strings.Join(part.lines(columns), "\n")+"\n")
	}
	_, err := io.WriteString(w, strings.Join(parts, "\n"))
	return err
}

// print writes value as JSON or the table, depending on --output.
func (a *app) print(value any, t *table) error {
	if a.output == "json" {
		return a.printJSON(value)
	}
	return t.render(a.stdout)
}

func (a *app) printJSON(value any) error {
	var text strings.Builder
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	if err := enc.Encode(value); err != nil {
		return err
	}
	_, err := controls.WriteString(a.stdout, text.String())
	return err
}

// controls escapes the control characters that encoding/json doesn't. In JSON they occur only in
// strings.
var controls = func() *strings.Replacer {
	var pairs []string
	for r := rune(0x7f); r < 0xa0; r++ {
		pairs = append(pairs, string(r), fmt.Sprintf(`\u%04x`, r))
	}
	return strings.NewReplacer(pairs...)
}()

// fields returns a table with the fields of one object.
func fields(pairs ...any) *table {
	t := newTable("FIELD", "VALUE")
	for i := 0; i+1 < len(pairs); i += 2 {
		t.add(pairs[i], pairs[i+1])
	}
	return t
}

// age formats a duration with at most two units.
func age(d time.Duration) string {
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%ds", int(d.Seconds()))
	case d < time.Hour:
		return fmt.Sprintf("%dm%ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh%dm", int(d.Hours()), int(d.Minutes())%60)
	default:
		return fmt.Sprintf("%dd%dh", int(d.Hours())/24, int(d.Hours())%24)
	}
}

// clip shortens text for a table cell.
func clip(s string, n int) string {
	if r := []rune(s); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return s
}

// orDash returns "-" for an empty string.
func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// live shows a line of progress until stop is called: on a terminal one line that is updated every
// second, elsewhere a new line every five seconds.
func (a *app) live(line func(elapsed time.Duration) string) (stop func()) {
	every, format, end := 5*time.Second, "%s\n", ""
	if terminal(a.stderr) {
		every, format, end = time.Second, "\r\033[K%s", "\r\033[K"
	}
	quit, stopped := make(chan struct{}), make(chan struct{})
	begin := time.Now()
	go func() {
		defer close(stopped)
		tick := time.NewTicker(every)
		defer tick.Stop()
		for {
			select {
			case <-quit:
				fmt.Fprint(a.stderr, end)
				return
			case now := <-tick.C:
				fmt.Fprintf(a.stderr, format, line(now.Sub(begin)))
			}
		}
	}()
	return func() {
		close(quit)
		<-stopped
	}
}

// lockedWriter lets several goroutines write lines to one stream.
type lockedWriter struct {
	mu sync.Mutex
	io.Writer
}

func (l *lockedWriter) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Writer.Write(b)
}
