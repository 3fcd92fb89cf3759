package split

import "strings"

// This file finds the lines of a file at which its snippets begin.

// SnippetsWithLines is Snippets for the sections of a text that begins at a line of its file. It also returns the line
// at which each snippet begins, or nil if that can't be told.
func (o Options) SnippetsWithLines(sections []Section, text string, firstLine int) (snippets []string, lines []int) {
	p := o.pack(sections)
	return p.out, startLines(Tidy(text), firstLine, p.own)
}

// startLines returns the line at which each snippet begins in a text that begins at the given line. own has the parts
// of each snippet that are slices of the text, in order. The result is nil if one of them is not. An empty
// part stands for a rearranged text, whose line is 0.
func startLines(text string, line int, own [][]string) []int {
	lines := make([]int, len(own))
	for i, parts := range own {
		lines[i] = line
		for j, part := range parts {
			before, after, found := strings.Cut(text, part)
			if !found {
				return nil
			}
			line += strings.Count(before, "\n")
			if j == 0 && part == "" {
				lines[i] = 0
			} else if j == 0 {
				lines[i] = line
			}
			line += strings.Count(part, "\n")
			text = after
		}
	}
	return lines
}
