package importer

import (
	"cmp"
	"fmt"
	"path"
	"strings"

	"github.com/go-json-experiment/json"
	"github.com/go-json-experiment/json/jsontext"
)

// readNotebook reads the text and the code of a Jupyter notebook.
func readNotebook(in *input, yield func(record) bool) error {
	raw, err := in.all(maxMarkup)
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
	if strings.Count(raw, "{") > maxElements {
		return errElements
	}
	if err := json.Unmarshal([]byte(raw), &notebook); err != nil {
		return fmt.Errorf("it is no notebook: %w", err)
	}
	language := notebook.Metadata.Language.Name
	if wordLength(language) < len(language) {
		language = ""
	}
	var out strings.Builder
	for _, cell := range notebook.Cells {
		var lines []string
		if json.Unmarshal(cell.Source, &lines) != nil {
			lines = []string{jsonValue(cell.Source).text}
		}
		text := strings.Trim(lineEnds.Replace(strings.Join(lines, "")), "\n")
		if cell.Type != "markdown" && strings.TrimSpace(text) != "" {
			fence := fenceFor(text)
			text = fence + language + "\n" + text + "\n" + fence
		}
		out.WriteString(text + "\n\n")
		in.leaveOut("outputs of notebooks", len(cell.Outputs))
	}
	text := in.withoutPictures(out.String())
	if len(text) > maxTextFile {
		return errTooMuchText
	}
	yield(in.textRecord("notebook", cmp.Or(firstHeading(text), path.Base(in.path)), text, nil))
	return nil
}
