package speaker

import (
	"slices"
	"strings"
	"unicode"
)

// chatRoles are the roles that show a conversation by themselves. Documents begin with the others too: "Patient:".
var chatRoles = []string{"user", "assistant", "human", "ai", "bot", "chatbot", "assistent", "用户", "助手", "アシスタント"}

// HasChatRole reports whether the label is that of a party to a chat with an assistant.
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
		// A reply has labels too, in lists and in bold type. The labels of a transcript are all formatted alike.
		if markup(line) != markup(text) || !strings.Contains(line, ":") && !strings.Contains(line, "：") {
			continue
		}
		if next, isTurn := Cut(line); isTurn && next.follows(t) {
			return t, false
		}
	}
	return t, true
}

// hasInlineTurn reports whether a later sentence begins with the turn's own label or a role of a chat, as in a
// transcript without line breaks.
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

// markup returns the first character of a line if it is ASCII and no letter, and otherwise 0.
func markup(line string) byte {
	if c := line[0]; c <= unicode.MaxASCII && !unicode.IsLetter(rune(c)) {
		return c
	}
	return 0
}

// follows reports whether a labelled line is a further turn after the first of its snippet, and not a part of that
// turn: a key in some code, "Day 2: Rome.", or "Weight: 5 kg".
func (t Turn) follows(first Turn) bool {
	if t.Label == first.Label || t.HasChatRole() {
		return true
	}
	isNumbered := func(label string) bool { return strings.ContainsFunc(label, unicode.IsDigit) }
	alike := isLowerCase(t.Label) == isLowerCase(first.Label) && isNumbered(t.Label) == isNumbered(first.Label)
	return alike && (t.Spoken() || !first.HasChatRole() || strings.EqualFold(first.Label, "user") && isSentence(t.Said))
}

// IsConversation reports whether consecutive snippets show a conversation: one has a role of a chat, or replies to
// another label's question, or has a label that comes back after another one.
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
