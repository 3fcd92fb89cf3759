package importer

import (
	"errors"
	"path"
	"strings"

	"github.com/JohannesKaufmann/html-to-markdown/v2/converter"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/base"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/commonmark"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/table"
	"golang.org/x/net/html"
	"golang.org/x/net/html/charset"
)

// maxMarkup is the size limit of an HTML file or mail message, in bytes. Saved pages often have inline images.
const maxMarkup = 64 << 20

func readHTML(in *input, yield func(record) bool) error {
	if in.Encoding == "" || in.Encoding == DefaultEncoding {
		head, _ := in.raw.Peek(1 << 10) // an error comes again with the next read
		own := *in.Options
		_, own.Encoding, _ = charset.DetermineEncoding(head, "text/html") // the charset that the page declares
		in.Options = &own
	}
	page, err := in.all(maxMarkup)
	if err != nil {
		return err
	}
	text, title, f, err := fromHTML(page, in.remarks)
	if err != nil {
		return err
	}
	if title == "" {
		title = path.Base(in.path)
	}
	yield(in.textRecord("html", title, text, f))
	return nil
}

// notText lists the HTML elements that are dropped, because they hold navigation, controls or media.
var notText = []string{"nav", "footer", "aside", "form", "button", "select", "svg", "iframe", "template", "noscript", "img", "picture", "video", "audio"}

// fromHTML converts a page to Markdown, which preserves headings, lists and tables. It also returns the page's title,
// and its meta elements as fields.
func fromHTML(page string, _ remarks) (text, title string, f fields, err error) {
	root, err := html.Parse(strings.NewReader(page))
	if err != nil {
		return "", "", nil, err
	}
	f = fields{}
	for node := range root.Descendants() {
		switch {
		case node.Type != html.ElementNode:
		case node.Data == "title" && title == "" && node.FirstChild != nil:
			title = strings.Join(strings.Fields(node.FirstChild.Data), " ")
		case node.Data == "meta":
			name, content := strings.ToLower(attribute(node, "name")), attribute(node, "content")
			switch name {
			case "author", "description", "keywords", "date":
				f[name] = textValue(content)
			}
		}
	}
	c := converter.NewConverter(converter.WithPlugins(base.NewBasePlugin(), commonmark.NewCommonmarkPlugin(), table.NewTablePlugin()))
	for _, name := range notText {
		c.Register.TagType(name, converter.TagTypeRemove, converter.PriorityEarly)
	}
	out, err := c.ConvertNode(root)
	if len(out) > maxTextFile {
		return "", "", nil, errors.New("the page has too much text for one document")
	}
	return string(out), title, f, err
}

func attribute(node *html.Node, name string) string {
	for _, a := range node.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}
