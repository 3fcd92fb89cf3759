package files

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/mail"
	"path"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/emersion/go-message"
	"golang.org/x/text/encoding/charmap"

	"github.com/snipdb/snipdb/httpapi/files/internal/html"
	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/split"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// readMail reads one message, or a mailbox: messages that each begin with a line "From …".
func readMail(in *input, yield func(record) bool) error {
	r := bufio.NewReaderSize(UTF8(in.raw), headBytes)
	if head, _ := r.Peek(len("From ")); string(head) != "From " {
		raw, err := io.ReadAll(io.LimitReader(r, limit.MaxMarkup+1))
		if err != nil {
			return err
		}
		rec := in.message(raw, in.labels(""))
		if errors.Is(rec.err, ErrEncoding) {
			return rec.err
		}
		rec.id = cmp.Or(rec.id, in.path)
		yield(rec)
		return nil
	}
	var raw []byte
	labels := in.labels("")
	labels.Own = "" // the messages of a mailbox have different encodings, as the files of a folder have
	flush := func() bool { return len(bytes.TrimSpace(raw)) == 0 || yield(in.message(raw, labels)) }
	for separates := true; ; separates = beginsMessage(r) {
		line, err := r.ReadSlice('\n')
		if separates {
			if !flush() {
				return nil
			}
			raw = raw[:0]
			line = nil
		} else if quoted.Match(line) {
			line = line[1:]
		}
		if len(raw) <= limit.MaxMarkup { // beyond it, the message is refused
			raw = append(raw, line...)
		}
		if errors.Is(err, io.EOF) {
			flush()
			return nil
		}
		if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}
}

// beginsMessage reports whether the next line of a mailbox separates two messages.
func beginsMessage(r *bufio.Reader) bool {
	if next, _ := r.Peek(len("From ")); string(next) != "From " { // an error comes again with the next read
		return false
	}
	next, _ := r.Peek(headBytes / 2)
	return betweenMails.Match(next)
}

// maxMailParts bounds the parts of a message, and maxMultiparts the parts that contain others. Each level of nesting
// scans all that is inside it again.
const (
	maxMailParts  = 1000
	maxMultiparts = 100
)

// These match a header of a message with its continuation lines: any header, and one that nearly all messages have.
const (
	headerValue = `.*\n(?:[ \t].*\n)*`
	anyHeader   = `(?:[\w-]+:` + headerValue + `)`
	usualHeader = `(?i:from|to|date|subject|received|return-path|message-id|mime-version|x-[\w-]+):` + headerValue
)

var (
	// betweenMails matches the separator of a mailbox, and the headers that tell it from a sentence with "From". If it
	// has a time and a year, one header is enough.
	betweenMails = regexp.MustCompile(`\AFrom (?:.*\d\d:\d\d.*\d{4}.*\n` + anyHeader +
		`|.*\n(?:` + anyHeader + `*?` + usualHeader + `){2})`)
	charsetParameter = regexp.MustCompile(`charset="?([\w.:-]+)`)
	// noCharset matches the labels by which a program says that it doesn't know the encoding (RFC 1428).
	noCharset = regexp.MustCompile(`(?i)^(x-)?unknown`)
	// latinWord matches the labels of encoded words that package mime decodes by itself, and unlike browsers.
	latinWord = regexp.MustCompile(`(?i)=\?(iso-8859-1|us-ascii)\?`)
	// quoted matches a line that got a ">" when it was written to the mailbox, so as not to look like a separator.
	quoted = regexp.MustCompile(`^>+From `)
)

// mailReader reads one message. The library only divides it into parts, because it knows no charset but UTF-8.
type mailReader struct {
	*input
	labels   textenc.Labels
	words    mime.WordDecoder // for the encoded words of headers, such as =?koi8-r?q?…?=
	charset  string           // the first that the message declares
	parts    int
	attached []string // the names of files
	// err refuses the message. damage does so only if no text is left.
	err, damage error
}

// message returns the record of one message: its text, and the fields that people search by.
func (in *input) message(raw []byte, labels textenc.Labels) record {
	if len(raw) > limit.MaxMarkup {
		return record{err: fmt.Errorf("the message has more than %d bytes", limit.MaxMarkup)}
	}
	if bytes.IndexByte(raw, '\n') < 0 { // old Macs end lines with CR alone
		raw = bytes.ReplaceAll(raw, []byte("\r"), []byte("\n"))
	}
	if bytes.Count(bytes.ToLower(raw), []byte("multipart/")) > maxMultiparts {
		return record{err: fmt.Errorf("the message has more than %d groups of parts", maxMultiparts)}
	}
	entity, err := message.Read(bytes.NewReader(raw))
	if message.IsUnknownEncoding(err) { // often a misspelling such as "8-bit", and the message has no other part
		in.Note("the message is read as it is, because its transfer encoding is unknown")
	} else if entity == nil {
		return record{err: fmt.Errorf("not a message: %w", err)}
	}
	m := &mailReader{input: in, labels: labels}
	m.words.CharsetReader = m.decodeWord
	if found := charsetParameter.FindSubmatch(raw); found != nil && !textenc.IsUTF8(string(found[1])) {
		m.charset = string(found[1])
	}
	header := entity.Header
	f := fields{}
	bare := fields{} // an owner is an address alone, because the name beside it varies
	addresses := mail.AddressParser{WordDecoder: &m.words}
	sender := ""
	for _, name := range []string{"From", "To", "Cc", "Bcc"} {
		text := m.decodeHeader(header.Get(name))
		owner := value{empty: text == ""}
		if list, err := addresses.ParseList(m.headerText(header.Get(name))); err == nil {
			texts := make([]string, len(list))
			for i, one := range list {
				one.Name = m.decodeHeader(one.Name) // many programs put encoded words into quotation marks
				texts[i] = one.Address
				if one.Name != "" {
					texts[i] = one.Name + " <" + one.Address + ">"
				}
				if name == "From" {
					sender = cmp.Or(sender, one.Name, one.Address)
				}
			}
			text = cmp.Or(strings.Join(texts, ", "), text)
			if len(list) == 1 {
				owner = textValue(strings.ToLower(list[0].Address))
			}
		}
		bare[strings.ToLower(name)] = owner
		f[strings.ToLower(name)] = textValue(text)
	}
	if date := parseTime(header.Get("Date"), ""); !date.IsZero() {
		f["date"] = value{text: date.UTC().Format(time.RFC3339)}
	} else if written := header.Get("Date"); len(written) <= longestTyped {
		f["date"] = textValue(strings.ToValidUTF8(markup.OneLine(written), ""))
	}
	text := textenc.UnixLineEnds(m.text(entity))
	if _, parameters, _ := header.ContentType(); parameters["boundary"] != "" {
		_, epilogue, _ := bytes.Cut(raw, []byte("\n--"+parameters["boundary"]+"--"))
		in.LeaveOut("texts after the last part of a message", min(len(bytes.TrimSpace(epilogue)), 1))
	}
	if len(m.attached) > 0 {
		list, _ := json.Marshal(m.attached)
		f["attachments"] = value{json: list}
	}
	subject := strings.TrimSpace(m.decodeHeader(header.Get("Subject")))
	rec := in.textRecord("mail", cmp.Or(subject, path.Base(in.path)), text, f)
	id, _, _ := strings.Cut(header.Get("Message-Id"), ">")
	rec.id = strings.TrimSpace(id[strings.IndexByte(id, '<')+1:])
	rec.unlifted = bare
	rec.err = m.err
	if text == "" {
		rec.err = cmp.Or(m.err, m.damage)
	}
	rec.isFile = false
	rec.sections = split.TextSections
	if len(in.Text) == 0 {
		rec.speaker = textValue(cmp.Or(sender, f["from"].text)).person(0)
	}
	return rec
}

// decodeWord decodes an encoded word as it declares, unless it may be ambiguous. A name in a multibyte encoding is too
// often valid UTF-8 by chance to be doubted.
func (m *mailReader) decodeWord(charset string, r io.Reader) (io.Reader, error) {
	raw, err := io.ReadAll(r)
	name, enc, _ := textenc.Lookup(charset)
	_, isSingleByte := enc.(*charmap.Charmap)
	if name == "" || isSingleByte && utf8.Valid(raw) {
		return strings.NewReader(m.decode(raw, charset)), err
	}
	return enc.NewDecoder().Reader(bytes.NewReader(raw)), err
}

// headerText returns a header in UTF-8. Headers can't declare their encoding, so it is that of the first part.
func (m *mailReader) headerText(header string) string {
	if !utf8.ValidString(header) {
		header = m.decode([]byte(header), m.charset)
	}
	return latinWord.ReplaceAllString(header, "=?windows-1252?")
}

// decodeHeader is like headerText, and also decodes the encoded words.
func (m *mailReader) decodeHeader(header string) string {
	header = m.headerText(header)
	decoded, _ := m.words.DecodeHeader(header) // decodeWord has recorded any error
	return strings.ToValidUTF8(cmp.Or(decoded, header), "\uFFFD")
}

func (m *mailReader) decode(raw []byte, charset string) string {
	labels := m.labels
	if charset != "" && !noCharset.MatchString(charset) {
		labels.Declared = charset
	}
	text, _, err := labels.Decode(raw)
	m.err = cmp.Or(m.err, err)
	return text
}

// text returns the text of a part and of the parts inside it. It counts those that have none.
func (m *mailReader) text(part *message.Entity) string {
	kind, parameters := leniently(part.Header.ContentType())
	if parts := part.MultipartReader(); parts != nil {
		return m.joinParts(parts, kind == "multipart/alternative")
	}
	disposition, file := leniently(part.Header.ContentDisposition())
	isText := kind == "" || strings.HasPrefix(kind, "text/")
	if disposition == "attachment" || !isText {
		if disposition != "inline" { // otherwise it is a picture in the text
			name := m.decodeHeader(cmp.Or(file["filename"], parameters["name"], "without a name"))
			m.attached = append(m.attached, name)
		}
		m.LeaveOut("attachments", 1)
		return ""
	}
	raw, err := io.ReadAll(part.Body)
	m.noteDamage(err)
	if kind != "text/html" {
		return m.decode(raw, parameters["charset"])
	}
	page, err := html.Convert(m.decode(raw, cmp.Or(parameters["charset"], html.Charset(raw))), m.Remarks)
	m.noteDamage(err)
	return page.Text
}

// leniently takes the result of parsing a header with parameters. One flawed parameter, such as a file's name with
// spaces and without quotation marks, must cost neither the header's value nor the other parameters.
func leniently(value string, parameters map[string]string, err error) (string, map[string]string) {
	if err == nil {
		return value, parameters
	}
	parameters = map[string]string{}
	for parameter := range strings.SplitSeq(value, ";") {
		name, text, _ := strings.Cut(parameter, "=")
		parameters[strings.ToLower(strings.TrimSpace(name))] = strings.Trim(text, "\"' \t")
	}
	value, _, _ = strings.Cut(value, ";")
	return strings.ToLower(strings.TrimSpace(value)), parameters
}

const damagedMail = "damaged or missing parts of messages"

// noteDamage counts a part that can't be read to its end, if err isn't nil.
func (m *mailReader) noteDamage(err error) {
	if err != nil {
		m.LeaveOut(damagedMail, 1)
		m.damage = fmt.Errorf("the message is damaged: %w", err)
	}
}

// joinParts returns the texts of all parts, or the best of them if they are alternatives.
func (m *mailReader) joinParts(parts message.MultipartReader, areAlternatives bool) string {
	const mostCompared = 8 // each comparison reads the best version again
	var texts []string
	for n := 0; m.err == nil; n++ {
		part, err := parts.NextPart()
		if part == nil {
			if err != io.EOF { //nolint:errorlint // the library wraps io.EOF if the last boundary is missing
				m.noteDamage(err)
			}
			break
		}
		m.parts++
		if m.parts > maxMailParts {
			m.err = fmt.Errorf("the message has more than %d parts", maxMailParts)
		}
		if message.IsUnknownEncoding(err) { // such as x-uuencode; the parts after it can still be read
			m.LeaveOut("parts of messages in an unknown transfer encoding", 1)
			continue
		}
		text := m.text(part)
		switch kind, _, _ := part.Header.ContentType(); {
		case strings.TrimSpace(text) == "":
		case !areAlternatives, len(texts) == 0, n >= mostCompared:
			texts = append(texts, text)
		default:
			texts[0] = m.better(texts[0], text, kind != "text/calendar")
		}
	}
	return strings.Join(texts, "\n\n")
}

// better returns the first of two versions of a text, which is the plainer one, unless the second says clearly more.
// It counts the other version if that has words of its own.
func (m *mailReader) better(first, second string, secondIsText bool) string {
	onlyInFirst, _ := wordsNotIn(first, second)
	onlyInSecond, all := wordsNotIn(second, first)
	if secondIsText && onlyInSecond > max(onlyInFirst, all/10) {
		m.LeaveOut(otherVersions, min(onlyInFirst, 1))
		return second
	}
	m.LeaveOut(otherVersions, min(onlyInSecond, 1))
	return first
}

const otherVersions = "alternative versions of messages"

// wordsNotIn counts the words of a text that another text lacks, and all its words.
func wordsNotIn(text, other string) (missing, all int) {
	known := map[string]bool{}
	for word := range strings.FieldsFuncSeq(strings.ToLower(other), isSeparator) {
		known[word] = true
	}
	for word := range strings.FieldsFuncSeq(strings.ToLower(text), isSeparator) {
		all++
		if !known[word] {
			missing++
		}
	}
	return missing, all
}
