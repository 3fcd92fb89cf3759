package display

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/term"
)

// Printer writes the output of a command.
type Printer struct {
	Stdout, Stderr io.Writer
	Environ        []string
	// Output is "table" or "json".
	Output string
	// ExplainsWarnings is set by a command that says itself why vectors are missing.
	ExplainsWarnings bool
}

// NewPrinter returns a printer whose Stderr several goroutines may use.
func NewPrinter(stdout, stderr io.Writer) *Printer {
	return &Printer{Stdout: stdout, Stderr: &lockedWriter{Writer: stderr}, Environ: os.Environ()}
}

// Warn prints a warning, unless the command explains it itself.
func (p *Printer) Warn(warning string) {
	if !p.ExplainsWarnings {
		fmt.Fprintln(p.Stderr, "warning:", Clean(warning))
	}
}

// IsTerminal reports whether a stream is a terminal.
func IsTerminal(stream any) bool {
	if locked, ok := stream.(*lockedWriter); ok {
		stream = locked.Writer
	}
	f, ok := stream.(*os.File)
	if !ok {
		return false
	}
	return term.IsTerminal(int(f.Fd())) && os.Getenv("TERM") != "dumb"
}

// Colors reports whether a terminal may get escape sequences for colours and bold text (https://no-color.org).
func (p *Printer) Colors() bool {
	return !slices.ContainsFunc(p.Environ, func(variable string) bool {
		value, ok := strings.CutPrefix(variable, "NO_COLOR=")
		return ok && value != ""
	})
}

// PrintChange reports a change, such as "removed", of a node, a shard or a token.
func (p *Printer) PrintChange(what, id string) error {
	return p.Print(map[string]string{what: id}, Fields(what, Whole(id)))
}

// Print writes value as JSON or the table, depending on --output.
func (p *Printer) Print(value any, t *Table) error {
	if p.Output == "json" {
		return p.PrintJSON(value)
	}
	return t.Render(p.Stdout)
}

// PrintJSON writes value as indented JSON.
func (p *Printer) PrintJSON(value any) error { return p.encode(value, "  ") }

// PrintLine writes value as one line of JSON.
func (p *Printer) PrintLine(value any) error { return p.encode(value, "") }

func (p *Printer) encode(value any, indent string) error {
	var text strings.Builder
	enc := json.NewEncoder(&text)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", indent)
	if err := enc.Encode(value); err != nil {
		return err
	}
	_, err := controls.WriteString(p.Stdout, text.String())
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

// Live shows a line of progress until stop is called: on a terminal one line that is updated every
// second, elsewhere a new line every five seconds.
func (p *Printer) Live(line func(elapsed time.Duration) string) (stop func()) {
	every, format, end := 5*time.Second, "%s\n", ""
	if IsTerminal(p.Stderr) {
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
				fmt.Fprint(p.Stderr, end)
				return
			case now := <-tick.C:
				fmt.Fprintf(p.Stderr, format, line(now.Sub(begin)))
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
