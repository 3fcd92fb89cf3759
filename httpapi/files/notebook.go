package files

import (
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// languageName matches the names of languages that are safe to write after a code fence.
var languageName = regexp.MustCompile(`^[A-Za-z0-9]{0,32}$`)

// readNotebook reads the text and the code of a Jupyter notebook.
func readNotebook(in *input, yield func(record) bool) error {
	raw, err := in.all(limit.MaxMarkup, nil)
	if err != nil {
		return err
	}
	var notebook struct {
		Cells []struct {
			Type    string           `json:"cell_type"`
			Source  jsontext.Value   `json:"source"` // a string, or a list of lines
			Outputs []jsontext.Value `json:"outputs"`
		} `json:"cells"`
		Metadata struct {
			Language struct {
				Name string `json:"name"`
			} `json:"language_info"`
		} `json:"metadata"`
	}
	if strings.Count(raw, "{") > limit.MaxElements {
		return limit.ErrElements
	}
	if err := json.Unmarshal([]byte(raw), &notebook); err != nil {
		return fmt.Errorf("it is no notebook: %w", err)
	}
	language := notebook.Metadata.Language.Name
	if !languageName.MatchString(language) {
		language = ""
	}
	var out strings.Builder
	for _, cell := range notebook.Cells {
		var lines []string
		if json.Unmarshal(cell.Source, &lines) != nil {
			lines = []string{jsonValue(cell.Source).text}
		}
		text := strings.Trim(textenc.UnixLineEnds(strings.Join(lines, "")), "\n")
		if cell.Type != "markdown" && strings.TrimSpace(text) != "" {
			fence := markup.FenceFor(text)
			text = fence + language + "\n" + text + "\n" + fence
		}
		out.WriteString(text + "\n\n")
		in.LeaveOut("outputs of notebooks", len(cell.Outputs))
	}
	text := in.withoutPictures(out.String())
	if len(text) > limit.MaxTextFile {
		return limit.ErrTooMuchText
	}
	yield(in.textRecord("notebook", cmp.Or(firstHeading(text), path.Base(in.path)), text, nil))
	return nil
}
