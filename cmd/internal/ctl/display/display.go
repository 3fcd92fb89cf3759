// Package display prints what snipctl shows: JSON, tables that fit the terminal, progress, and single values.
package display

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Clean makes a single line of the text and replaces control characters. Titles and texts come from users, and could
// otherwise send escape sequences to the terminal or reorder what it shows.
func Clean(s string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '\n', r == '\t', r == '\r':
			return ' '
		case r < 0x20, r >= 0x7f && r < 0xa0, unicode.Is(unicode.Bidi_Control, r):
			return '�'
		}
		return r
	}, s)
}

// OneSpace replaces all white space by single spaces.
func OneSpace(s string) string { return strings.Join(strings.Fields(s), " ") }

// Size formats a number of bytes: 1.5GiB.
func Size(n uint64) string {
	const units = "KMGTPE"
	if n < 1024 {
		return fmt.Sprintf("%dB", n)
	}
	size := float64(n) / 1024
	var unit int
	for size >= 1024 && unit < len(units)-1 {
		size /= 1024
		unit++
	}
	return fmt.Sprintf("%.1f%ciB", size, units[unit])
}

// Quota describes a quota: "1000 documents and 10.0MiB for each owner".
func Quota(q *wire.Quota) string {
	var limits []string
	if q.Documents > 0 {
		limits = append(limits, fmt.Sprintf("%d documents", q.Documents))
	}
	if q.Bytes > 0 {
		limits = append(limits, Size(q.Bytes))
	}
	return strings.Join(limits, " and ") + " for each owner"
}

// Owner returns an owner as --owner takes it; "" for none.
func Owner(owner *wire.Owner) string {
	if owner == nil {
		return ""
	}
	return owner.Type + "/" + owner.ID
}

// ShellQuote quotes text for a shell. It prefers double quotes, which also work on Windows.
func ShellQuote(text string) string {
	if strings.ContainsAny(text, "\"$`\\!") {
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	return `"` + text + `"`
}

// Rate formats a rate with the significant digits.
func Rate(f float64) string {
	if f >= 100 {
		return fmt.Sprintf("%.0f", f)
	}
	return fmt.Sprintf("%.1f", f)
}

// Age formats a duration with at most two units.
func Age(d time.Duration) string {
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

// Clip shortens text for a table cell.
func Clip(s string, n int) string {
	if r := []rune(s); len(r) > n {
		return string(r[:n-1]) + "…"
	}
	return s
}

// OrDash returns "-" for an empty string.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
