package files

import (
	"strings"
	"testing"
)

func mailPart(kind, content string) string { return "Content-Type: " + kind + "\n\n" + content + "\n" }

func mailGroup(kind string, parts ...string) string {
	between := "--" + kind + "\n"
	return mailPart("multipart/"+kind+"; boundary="+kind, between+strings.Join(parts, between)+"--"+kind+"--")
}

func TestMailFollowsItsTree(t *testing.T) {
	plain := mailPart("text/plain", "the cellar is flooded")
	page := mailPart("text/html", "<p>the cellar is <b>flooded</b>")
	for _, c := range []struct{ name, body, want, leftOut string }{
		{"a footer", mailGroup("mixed", page, mailPart("text/plain", "staff")), "the cellar is **flooded**⏎⏎staff", ""},
		{"equal versions", mailGroup("alternative", plain, page), "the cellar is flooded", ""},
		{"a stand-in", mailGroup("alternative", mailPart("text/plain", "use HTML"), mailGroup("related", page)),
			"the cellar is **flooded**", otherVersions},
		{"a stand-in in HTML", mailGroup("alternative", plain, mailPart("text/html", "see text")),
			"the cellar is flooded", otherVersions},
		{"versions and a footer",
			mailGroup("mixed", mailGroup("alternative", plain, page), mailPart("text/html", "staff")),
			"the cellar is flooded⏎⏎staff", ""},
		{"a missing end", strings.TrimSuffix(mailGroup("mixed", plain), "--mixed--\n"),
			"the cellar is flooded", damagedMail},
	} {
		got, leftOut, _ := strings.Cut(remarked(t, "f.eml", "Subject: S\n"+c.body), "\nleft out: [")
		leftOut, _, _ = strings.Cut(leftOut, ":")
		if !strings.HasPrefix(got, "f.eml|S|"+c.want+"|") || leftOut != c.leftOut {
			t.Errorf("%s: got %s, without %q", c.name, got, leftOut)
		}
	}
}

func TestHeadersTellASeparatorFromASentence(t *testing.T) {
	const body = "From 10:00 we meet.\n\nFrom the calendar:\nDate: Monday\n"
	for _, separator := range []string{"From a@b Wed Jan 31 10:00:00 2024", "From - ", "From ", "\nFrom a@b"} {
		for _, lineEnd := range []string{"\n", "\r\n"} {
			message := "From: a@b\nReferences: <a>\n <b>\nSubject: S\n\n" + body
			mailbox := strings.ReplaceAll("From \n"+message+separator+"\n"+message, "\n", lineEnd)
			got, err := ReadFile("f.mbox", []byte(mailbox), Options{})
			if err != nil || len(got.Documents) != 2 {
				t.Fatalf("%q: %+v, %v", separator, got, err)
			}
			for _, doc := range got.Documents {
				if text := strings.Join(doc.Content, "¶"); text != "a@b: "+strings.TrimSpace(body) {
					t.Errorf("%q: got %q", separator, text)
				}
			}
		}
	}
}
