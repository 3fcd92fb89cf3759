package manual

import (
	"regexp"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"
)

type alertGroup struct {
	Name  string
	Rules []*alert
}

// Title returns the group's heading.
func (g alertGroup) Title() string {
	name := strings.TrimPrefix(g.Name, "snipdb-")
	if name == "admission" { // the symptom that an operator looks for
		return "Overload"
	}
	return strings.ToUpper(name[:1]) + name[1:]
}

type alert struct {
	Alert, For string
	Labels     map[string]string
	Advice     string `yaml:"-"`
}

var commentMark = regexp.MustCompile(`(?m)^ *# ?`)

// alertGroups reads the alert rules. An alert's advice is the comment below its name. It is not an annotation, because
// its Markdown and relative links would be sent with every notification.
func alertGroups(t *testing.T) []alertGroup {
	t.Helper()
	text := read(t, deployDir+"prometheus/alerts.yml")
	var file struct{ Groups []alertGroup }
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	for _, group := range file.Groups {
		for _, a := range group.Rules {
			comment := regexp.MustCompile(`- alert: ` + a.Alert + `\n((?: *#.*\n)+)`).FindSubmatch(text)
			if comment == nil {
				t.Fatalf("alerts.yml: add a comment below the name of %s that says what to do", a.Alert)
			}
			a.Advice = commentMark.ReplaceAllString(string(comment[1]), "")
		}
	}
	return file.Groups
}
