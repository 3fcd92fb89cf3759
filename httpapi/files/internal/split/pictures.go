package split

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// minPicture is the length of the shortest embedded picture that is removed. A shorter one may be an example in a text
// about data: URLs, and does no harm.
const minPicture = 64

// dataURL matches the beginning of a data: URL, up to the comma before its data.
var dataURL = regexp.MustCompile(`^data:[a-z]+/[\w.+-]+(;[\w=.+-]+)*,`)

// WithoutPictures replaces embedded pictures with "…", and returns how many there were. No picture reaches across a
// form feed, because removing that would give the later pages or slides wrong numbers.
func WithoutPictures(text string) (_ string, pictures int) {
	pages := strings.Split(text, "\f")
	for i, page := range pages {
		page, drawings := withoutSVG(page)
		page, urls := withoutDataURLs(page)
		pages[i] = page
		pictures += drawings + urls
	}
	return strings.Join(pages, "\f"), pictures
}

// minSVG is the length of the shortest SVG element that is removed. A shorter one may be an example.
const minSVG = 1000

func withoutSVG(text string) (_ string, pictures int) {
	const closing = "</svg>"
	if !strings.Contains(text, closing) {
		return text, 0
	}
	var out strings.Builder
	for part := range strings.SplitAfterSeq(text, closing) {
		at := strings.LastIndex(part, "<svg ")
		isElement := at >= 0 && strings.HasSuffix(part, closing)
		if isElement && len(part)-at >= minSVG {
			part = part[:at] + "<svg>…" + closing
			pictures++
		}
		out.WriteString(part)
	}
	return out.String(), pictures
}

func withoutDataURLs(text string) (_ string, pictures int) {
	const longestPrefix = 160
	var out strings.Builder
	done := 0 // text[:done] has been copied or left out
	for at := 0; ; {
		next := strings.Index(text[at:], "data:")
		if next < 0 {
			break
		}
		at += next
		prefix := dataURL.FindString(text[at:min(at+longestPrefix, len(text))])
		if prefix == "" {
			at += len("data:")
			continue
		}
		at += len(prefix)
		n := dataLength(text[at:], strings.HasSuffix(prefix, ";base64,"))
		if n >= minPicture {
			out.WriteString(text[done:at])
			out.WriteString("…")
			done = at + n
			pictures++
		}
		at += n
	}
	if pictures == 0 {
		return text, 0
	}
	return out.String() + text[done:], pictures
}

// dataLength returns the length of the data at the start of text. Base64 may be wrapped into lines.
func dataLength(text string, base64 bool) int {
	const wrapped = 60 // the least length of a line of wrapped base64
	if !base64 {
		if end := strings.IndexAny(text, " \n\")"); end >= 0 {
			return end
		}
		return len(text)
	}
	isData := func(r rune) bool {
		isAlphanumeric := r < utf8.RuneSelf && isLetterOrDigit(byte(r))
		return isAlphanumeric || strings.ContainsRune("+/=%_-", r)
	}
	rest := strings.TrimLeftFunc(text, isData)
	for len(text)-len(rest) >= wrapped/2 {
		line, ok := strings.CutPrefix(strings.TrimPrefix(rest, "\r"), "\n")
		after := strings.TrimLeftFunc(line, isData)
		n := len(line) - len(after)
		// Only the last line may be short. Padding or the end of the URL tells it from a word of the text.
		isPadded := n > 0 && line[n-1] == '='
		endsURL := n > 0 && after != "" && strings.IndexByte(`)>"'`, after[0]) >= 0
		isDataLine := n >= wrapped || isPadded || endsURL
		if !ok || !isDataLine {
			break
		}
		rest = after
	}
	return len(text) - len(rest)
}
