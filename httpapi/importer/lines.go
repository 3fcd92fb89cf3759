package importer

import "strings"

// This file finds the lines of a file at which its snippets begin.

// lineBreaks counts the line ends of Unix, Windows and old Macs.
func lineBreaks(text string) int {
	return strings.Count(text, "\n") + strings.Count(text, "\r") - strings.Count(text, "\r\n")
}

// startLines returns the line at which each snippet begins in a text that begins at the given line. own has the parts
// of each snippet that are slices of the text, in order. The result is nil if one of them is not.
func startLines(text string, line int, own [][]string) []int {
	lines := make([]int, len(own))
	for i, parts := range own {
		lines[i] = line
		for j, part := range parts {
			before, after, found := strings.Cut(text, part)
			if !found {
				return nil
			}
			if line += strings.Count(before, "\n"); j == 0 {
				lines[i] = line
			}
			text, line = after, line+strings.Count(part, "\n")
		}
	}
	return lines
}
