package speaker

import (
	"slices"
	"strings"
	"unicode"
)

// chatRoles are the labels that are enough to prove that a snippet is part of a conversation. Other roles, such as
// "Patient:", also begin ordinary documents.
var chatRoles = []string{"user", "assistant", "human", "ai", "bot", "chatbot", "assistent", "用户", "助手", "アシスタント"}

// HasChatRole reports whether the label is a role in a chat with an assistant, such as "User" or "Assistant".
func (t Turn) HasChatRole() bool {
	return slices.ContainsFunc(chatRoles, func(role string) bool { return strings.EqualFold(role, t.Label) })
}

// CutSingle is Cut for a snippet with exactly one turn. ok is false for a transcript, and for an entry of an FAQ.
func CutSingle(text string) (t Turn, ok bool) {
	t, ok = Cut(text)
	if !ok || t.IsQA() || t.hasInlineTurn() {
		return t, false
	}
	_, later, _ := strings.Cut(t.Said, "\n")
	for line := range strings.Lines(later) {
		// A single reply may contain labels too, in list items or in bold. A transcript formats all its labels alike,
		// so only a line with the same markup as the first line can be another turn.
		if markup(line) != markup(text) || !strings.Contains(line, ":") && !strings.Contains(line, "：") {
			continue
		}
		if next, isTurn := Cut(line); isTurn && next.follows(t) {
			return t, false
		}
	}
	return t, true
}

// hasInlineTurn reports whether another turn begins in the middle of a line, as in a transcript without line breaks. It
// looks for a sentence that begins with this turn's label or with one of chatRoles.
func (t Turn) hasInlineTurn() bool {
	for piece := range strings.SplitAfterSeq(t.Said, ": ") {
		before, hasColon := strings.CutSuffix(piece, ": ")
		wordAt := strings.LastIndexByte(before, ' ') + 1
		next := Turn{Label: before[wordAt:]}
		if hasColon && (next.Label == t.Label || next.HasChatRole()) && endsSentence(before[:wordAt]) {
			return true
		}
	}
	return false
}

// markup returns a line's first character if it may be formatting, such as "*" or "-": any ASCII character but a
// letter. Otherwise it returns 0.
func markup(line string) byte {
	if c := line[0]; c <= unicode.MaxASCII && !unicode.IsLetter(rune(c)) {
		return c
	}
	return 0
}

// follows reports whether t, a later labelled line in the snippet that begins with the turn first, is a new turn. It is
// false for a line that only belongs to the first turn's text, such as a key in code, "Day 2: Rome." or "Weight: 5 kg".
func (t Turn) follows(first Turn) bool {
	if t.Label == first.Label || t.HasChatRole() {
		return true
	}
	isNumbered := func(label string) bool { return strings.ContainsFunc(label, unicode.IsDigit) }
	alike := isLowerCase(t.Label) == isLowerCase(first.Label) && isNumbered(t.Label) == isNumbered(first.Label)
	return alike && (t.Spoken() || !first.HasChatRole() || strings.EqualFold(first.Label, "user") && isSentence(t.Said))
}

// IsConversation reports whether consecutive snippets are a conversation. Any of three signs is enough: a label is one
// of chatRoles, a turn follows a question with a different label, or a label recurs after a different one.
func IsConversation(snippets []string) bool {
	var turns []Turn
	for _, text := range snippets {
		t, ok := Cut(text)
		if !ok || t.IsQA() {
			turns = nil
			continue
		}
		if t.HasChatRole() {
			return true
		}
		if n := len(turns); n > 0 && turns[n-1].Label != t.Label {
			comesBack := slices.ContainsFunc(turns, func(earlier Turn) bool { return earlier.Label == t.Label })
			if comesBack || Asks(turns[n-1].Said) {
				return true
			}
		}
		turns = append(turns, t)
	}
	return false
}

// IsList reports whether snippets are entries, as of a glossary or a form, although a label may be one of chatRoles.
// Entries have at least two other labels, no label twice, and no question. final means that further snippets can't
// change the result.
func IsList(snippets []string) (isList, final bool) {
	seen := map[string]bool{}
	others := 0
	for _, text := range snippets {
		t, _ := Cut(text) // a label that is no speaker, such as "Status", counts too
		if t.Label == "" {
			continue
		}
		if seen[t.Label] || Asks(t.Said) {
			return false, true
		}
		seen[t.Label] = true
		if !t.HasChatRole() {
			others++
		}
	}
	return others >= 2, false
}
