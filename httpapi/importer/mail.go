package importer

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/emersion/go-message"
	_ "github.com/emersion/go-message/charset" // registers the encodings of messages
	"github.com/emersion/go-message/mail"
	"github.com/go-json-experiment/json"

	"github.com/snipdb/snipdb/httpapi/importer/internal/html"
	"github.com/snipdb/snipdb/httpapi/importer/internal/limit"
	"github.com/snipdb/snipdb/httpapi/importer/internal/markup"
	"github.com/snipdb/snipdb/httpapi/importer/internal/split"
	"github.com/snipdb/snipdb/httpapi/importer/internal/textenc"
)

// readMail reads one message, or a mailbox: messages that each begin with a line "From …".
func readMail(in *input, yield func(record) bool) error {
	r := bufio.NewReaderSize(in.raw, headBytes)
	if head, _ := r.Peek(len("From ")); string(head) != "From " {
		raw, err := io.ReadAll(io.LimitReader(r, limit.MaxMarkup+1))
		if err != nil {
			return err
		}
		if len(raw) > limit.MaxMarkup {
			return errLargeMail
		}
		rec := in.message(raw)
		if rec.id == "" {
			rec.id = in.path
		}
		yield(rec)
		return nil
	}
	var mail []byte
	afterBlank := true // a separator must follow an empty line, or begin the file
	large := false     // the current message is beyond the limit, so the rest of it is skipped
	flush := func() bool {
		defer func() {
			mail = mail[:0]
			large = false
		}()
		if large {
			return yield(record{err: errLargeMail})
		}
		return len(bytes.TrimSpace(mail)) == 0 || yield(in.message(mail))
	}
	for {
		line, err := r.ReadSlice('\n')
		whole := !errors.Is(err, bufio.ErrBufferFull)
		if err != nil && whole && !errors.Is(err, io.EOF) {
			return err
		}
		switch {
		case afterBlank && betweenMails.Match(line):
			if !flush() {
				return nil
			}
		case large || len(mail)+len(line) > limit.MaxMarkup:
			large = true
		default:
			if quoted.Match(line) {
				line = line[1:]
			}
			mail = append(mail, line...)
		}
		afterBlank = whole && len(bytes.TrimSpace(line)) == 0
		if errors.Is(err, io.EOF) {
			flush()
			return nil
		}
	}
}

// maxMailParts bounds the parts of a message, and maxMultiparts the parts that contain others. Each level of nesting
// scans all that is inside it again.
const (
	maxMailParts  = 1000
	maxMultiparts = 100
)

var (
	errLargeMail = fmt.Errorf("the message has more than %d bytes", limit.MaxMarkup)
	// betweenMails matches the mbox separator line. Requiring a time rules out sentences that begin with "From".
	betweenMails = regexp.MustCompile(`^From .*\d\d:\d\d`)
	// quoted matches a line that got a ">" when it was written to the mailbox, so as not to look like a separator.
	quoted = regexp.MustCompile(`^>+From `)
)

// message returns the record of one message: its first text, and the fields that people search by.
func (in *input) message(raw []byte) record {
	if bytes.IndexByte(raw, '\n') < 0 { // old Macs end lines with CR alone
		raw = bytes.ReplaceAll(raw, []byte("\r"), []byte("\n"))
	}
	if bytes.Count(bytes.ToLower(raw), []byte("multipart/")) > maxMultiparts {
		return record{err: fmt.Errorf("the message has more than %d groups of parts", maxMultiparts)}
	}
	// With an unknown charset or transfer encoding, the library leaves the text as it is, for Decode.
	entity, err := message.Read(bytes.NewReader(raw))
	if message.IsUnknownEncoding(err) { // often a misspelling such as "8-bit", and the message has no other part
		in.Note("the message is read as it is, because its transfer encoding is unknown")
	} else if err != nil && !message.IsUnknownCharset(err) {
		return record{err: fmt.Errorf("not a message: %w", err)}
	}
	r := mail.NewReader(entity)
	defer r.Close()
	f := fields{}
	sender := ""
	for _, name := range []string{"From", "To", "Cc"} {
		if list, err := r.Header.AddressList(name); err == nil && len(list) > 0 {
			if name == "From" {
				sender = cmp.Or(list[0].Name, list[0].Address)
			}
			texts := make([]string, len(list))
			for i, one := range list {
				texts[i] = one.Address
				if one.Name != "" {
					texts[i] = one.Name + " <" + one.Address + ">"
				}
			}
			f[strings.ToLower(name)] = textValue(strings.Join(texts, ", "))
		} else if text, _ := r.Header.Text(name); text != "" {
			f[strings.ToLower(name)] = textValue(text)
		}
	}
	if date := parseTime(r.Header.Get("Date"), ""); !date.IsZero() {
		f["date"] = value{text: date.UTC().Format(time.RFC3339)}
	} else if written := r.Header.Get("Date"); len(written) <= longestTyped {
		f["date"] = textValue(strings.ToValidUTF8(markup.OneLine(written), ""))
	}
	text, attached, err := in.mailText(r)
	if err != nil {
		return record{err: fmt.Errorf("the message is damaged: %w", err)}
	}
	if len(attached) > 0 {
		list, _ := json.Marshal(attached)
		f["attachments"] = value{json: list}
		in.LeaveOut("attachments", len(attached))
	}
	subject, err := r.Header.Subject()
	if err != nil {
		subject = r.Header.Get("Subject")
	}
	id, _ := r.Header.MessageID()
	id = cmp.Or(id, strings.Trim(r.Header.Get("Message-Id"), "<> "))
	rec := in.textRecord("mail", cmp.Or(strings.TrimSpace(subject), path.Base(in.path)), text, f)
	rec.id = id
	rec.isFile = false
	rec.sections = split.TextSections
	if len(in.Text) == 0 {
		rec.speaker = textValue(cmp.Or(sender, f["from"].text)).person(0)
	}
	return rec
}

// mailText returns the text of a message and the file names of its attachments. It prefers plain text to HTML.
func (in *input) mailText(r *mail.Reader) (text string, attached []string, err error) {
	var page string
	for parts := 0; ; parts++ {
		if parts > maxMailParts {
			return "", nil, fmt.Errorf("it has more than %d parts", maxMailParts)
		}
		part, err := r.NextPart()
		if errors.Is(err, io.EOF) {
			break
		}
		if message.IsUnknownEncoding(err) { // such as x-uuencode; the parts after it can still be read
			in.LeaveOut("parts of messages in an unknown transfer encoding", 1)
			continue
		}
		if part == nil {
			if text == "" && page == "" {
				return "", nil, err
			}
			break // the end is missing
		}
		if attachment, ok := part.Header.(*mail.AttachmentHeader); ok {
			name, _ := attachment.Filename()
			attached = append(attached, cmp.Or(name, "without a name"))
			continue
		}
		kind, _, _ := part.Header.(*mail.InlineHeader).ContentType()
		if !strings.HasPrefix(kind, "text/") && kind != "" {
			in.LeaveOut("attachments", 1)
			continue
		}
		raw, err := io.ReadAll(part.Body)
		if err != nil && len(raw) == 0 {
			return "", nil, err
		}
		body, _, err := Decode(raw, "")
		if err != nil {
			return "", nil, err
		}
		switch {
		case kind == "text/html":
			page += body
		case strings.TrimSpace(text) == "":
			text = body
		case strings.TrimSpace(body) != "":
			text += "\n\n" + body
		}
	}
	if strings.TrimSpace(text) == "" && page != "" {
		var doc markup.Document
		doc, err = html.Convert(page, in.Remarks)
		text = doc.Text
	}
	return textenc.UnixLineEnds(text), attached, err
}
