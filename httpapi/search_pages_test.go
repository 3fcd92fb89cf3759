package httpapi

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestHitsAndFactsHaveTheirPageOrSlide(t *testing.T) {
	n := startNode(t, nil)
	const pdf, slides = `{"format":"pdf","path":"a.pdf"}`, `{"format":"powerpoint","path":"a.pptx"}`
	cutTwice := func(text string) []string {
		first, rest := files.Bisect(text)
		second, third := files.Bisect(rest)
		return []string{first, second, third}
	}
	for id, c := range map[string]struct {
		metadata    string
		texts       []string
		page, slide int
	}{
		"page":          {pdf, []string{"# Page 1\n\nhook", "# Page 19\n\ncrane"}, 19, 0},
		"slide":         {slides, []string{"# Slide 3\n\ncrane"}, 0, 3},
		"titled-slide":  {slides, []string{"# Slide 3: 12 costs\n\ncrane"}, 0, 3},
		"hidden-slide":  {slides, []string{"# Slide 3 (hidden)\n\ncrane"}, 0, 3},
		"cut":           {pdf, cutTwice("# Page 4\n\n" + strings.Repeat("hook ", 50) + "crane"), 4, 0},
		"cut-chinese":   {slides, cutTwice("# Slide 4\n\n" + strings.Repeat("文", 90) + " crane"), 0, 4},
		"cut-in-a-word": {pdf, cutTwice("# Page 4\n\n" + strings.Repeat("9f3a", 70) + " crane"), 4, 0},
		"added-note":    {pdf, []string{"# Page 1\n\nhook", "crane"}, 0, 0},
		"markdown":      {`{"format":"markdown"}`, []string{"# Page 2\n\ncrane"}, 0, 0},
		"nested-format": {`{"source":` + pdf + `}`, []string{"# Page 2\n\ncrane"}, 0, 0},
		"other-heading": {pdf, []string{"# Page 404 errors\n\ncrane"}, 0, 0},
		"huge-number":   {pdf, []string{"# Page 99999999999\n\ncrane"}, 0, 0},
	} {
		collection := "/v1/collections/" + id
		texts, _ := json.Marshal(c.texts)
		n.want(t, 201, nil, "PUT", collection+"/docs/a", fmt.Sprintf(`{"metadata":%s,"content":%s}`, c.metadata, texts))
		for _, route := range []string{"/search", "/recall"} {
			var found struct{ Hits, Facts []struct{ Page, Slide int } }
			response := n.want(t, 200, nil, "POST", collection+route, `{"text":"crane"}`)
			if err := json.Unmarshal(response.body, &found); err != nil {
				t.Fatal(err)
			}
			got := slices.Concat(found.Hits, found.Facts)
			if len(got) != 1 || got[0].Page != c.page || got[0].Slide != c.slide {
				t.Errorf("%s%s: got %+v, want page %d and slide %d", id, route, got, c.page, c.slide)
			}
		}
	}
}

func TestHitsNeighborsAndFactsHaveTheirLine(t *testing.T) {
	n := startNode(t, nil)
	lines, checks := snippet.EncodeLines([]int{3, 14, 30}, []string{"hook", "crane", "rope"})
	n.want(t, 201, nil, "PUT", notes+"/docs/a",
		`{"content":["hook","crane","rope"],"metadata":{"_import":{"lines":"`+lines+`","line_checks":"`+checks+`"}}}`)
	check := func(route, body string, want ...int) {
		t.Helper()
		var found struct{ Hits, Facts []wire.Hit }
		if err := json.Unmarshal(n.want(t, 200, nil, "POST", notes+route, body).body, &found); err != nil {
			t.Fatal(err)
		}
		hit := slices.Concat(found.Hits, found.Facts)[0]
		var got []int
		for _, one := range slices.Concat(hit.Before, []wire.Neighbor{{Line: hit.Line}}, hit.After) {
			got = append(got, one.Line)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s %s: the lines are %v, want %v", route, body, got, want)
		}
	}
	const around = `{"text":"crane","neighbors":1}`
	check("/search", around, 3, 14, 30)
	check("/recall", around, 3, 14, 30)
	check("/recall", `{"neighbors":1}`, 3, 14)

	n.want(t, 200, nil, "PATCH", notes+"/docs/a/snippets/0", `{"content":"hood"}`)
	check("/search", around, 0, 14, 30)
	check("/recall", `{"neighbors":1}`, 0, 14)

	n.want(t, 204, nil, "DELETE", notes+"/docs/a/snippets/0", "")
	n.want(t, 200, nil, "POST", notes+"/docs/a/snippets", `{"content":"winch"}`)
	check("/search", around, 0, 0) // and not the lines of the snippets before them
	check("/recall", around, 0, 0)
}

func TestAHitNamesItsFileAndNotItsSource(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 200, nil, "POST", notes+"/files?name=people.csv&source=/dismissals&owner_type=user&owner_id=ana",
		"id,text\n1,Your holiday is over\n")
	for _, route := range []string{"/search", "/recall"} {
		body := string(n.want(t, 200, nil, "POST", notes+route, `{"text":"holiday"}`).body)
		if !strings.Contains(body, `"file":"people.csv"`) || !strings.Contains(body, `"metadata":{}`) {
			t.Errorf("%s: %s", route, body)
		}
	}
}

func TestAFactLacksTheBookkeepingOfAnImport(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/a", `{"content":"crane","metadata":{"path":"a.md",`+
		`"_import":{"folder":"/home/ana","file":"a.md","lines":"3"},"_upload":"a.md","_upload_by":"user/ana"}}`)
	for _, body := range []string{`{"text":"crane"}`, `{"ids":["a"]}`, `{"filter":{"_import.folder":"/home/ana"}}`} {
		var found wire.RecallResult
		n.want(t, 200, &found, "POST", notes+"/recall", body)
		if fact := found.Facts[0]; string(fact.Metadata) != `{"path":"a.md"}` || fact.Line != 3 {
			t.Errorf("%s: the fact has the line %d and the metadata %s", body, fact.Line, fact.Metadata)
		}
	}
}

func TestTheMetadataOfAnUploadKeepsItsPagesAndSlides(t *testing.T) {
	n := startNode(t, nil)
	const pages, slides = `["# Page 1\n\nhook","# Page 3\n\ncrane"]`, `["# Slide 1\n\nhook","# Slide 3\n\ncrane"]`
	for i, c := range []struct {
		content, own, given, stored string
		page, slide                 int
	}{
		{pages, `{"format": "pdf"}`, `{"format":"manual"}`, `{"_snipdb_format":"pdf","format":"manual"}`, 3, 0},
		{pages, `{"format":"pdf"}`, `{"format":null}`, `{"_snipdb_format":"pdf","format":null}`, 3, 0},
		{slides, `{"format":"powerpoint"}`, `{"format":"pdf"}`, `{"_snipdb_format":"powerpoint","format":"pdf"}`, 0, 3},
		// The caller has copied the metadata of another upload.
		{slides, `{"format":"powerpoint"}`, `{"_snipdb_format":"pdf"}`,
			`{"_snipdb_format":"powerpoint","format":"powerpoint"}`, 0, 3},
		// The file is the export of such an upload.
		{pages, `{"_snipdb_format":"pdf","format":"manual"}`, `{"format":"book"}`,
			`{"_snipdb_format":"pdf","format":"book"}`, 3, 0},
		{pages, `{"format":"pdf"}`, `{"format":"pdf","n":1}`, `{"format":"pdf","n":1}`, 3, 0},
		{pages, `{"format":"markdown"}`, `{"format":"manual"}`, `{"format":"manual"}`, 0, 0},
		{pages, `{"format":"markdown"}`, `{"format":"pdf"}`, `{"format":"pdf"}`, 3, 0},
	} {
		collection := fmt.Sprint("/v1/collections/c", i)
		n.want(t, 200, nil, "POST", collection+"/files?name=f.jsonl&metadata="+url.QueryEscape(c.given),
			fmt.Sprintf(`{"id":"a","content":%s,"metadata":%s}`, c.content, c.own))
		var found wire.SearchResult
		n.want(t, 200, &found, "POST", collection+"/search", `{"text":"crane","neighbors":1}`)
		hit := found.Hits[0]
		if hit.Page != c.page || hit.Slide != c.slide || string(hit.Metadata) != c.stored {
			t.Errorf("%s with %s: got page %d, slide %d and %s", c.own, c.given, hit.Page, hit.Slide, hit.Metadata)
		}
		if before := hit.Before[0]; before.Page != min(c.page, 1) || before.Slide != min(c.slide, 1) {
			t.Errorf("%s with %s: the neighbour is %+v", c.own, c.given, before)
		}
		var recalled wire.RecallResult
		n.want(t, 200, &recalled, "POST", collection+"/recall", `{"text":"crane"}`)
		if fact := recalled.Facts[0]; fact.Page != c.page || fact.Slide != c.slide {
			t.Errorf("%s with %s: the fact is %+v", c.own, c.given, fact)
		}
	}
}

func TestNeighborsAreThoseInTheCurrentDocument(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/a", `{"content":["ant","bee","cat","dog","eel"]}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/b", `{"content":"fox"}`)
	check := func(text string, neighbors int, want string) {
		t.Helper()
		var result wire.SearchResult
		n.want(t, 200, &result, "POST", notes+"/search", fmt.Sprintf(`{"text":%q,"neighbors":%d}`, text, neighbors))
		hit := result.Hits[0]
		var got []string
		for _, s := range slices.Concat(hit.Before, []wire.Neighbor{{Index: hit.Index, Content: "*"}}, hit.After) {
			got = append(got, fmt.Sprint(s.Index, s.Content))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%d neighbours of %s: got %q, want %s", neighbors, text, got, want)
		}
	}
	check("cat", 0, "2*")
	check("cat", 1, "1bee 2* 3dog")
	check("ant", 2, "0* 1bee 2cat")
	check("eel", 10, "0ant 1bee 2cat 3dog 4*")
	check("fox", 1, "0*")
	n.want(t, 204, nil, "DELETE", notes+"/docs/a/snippets/1", "")
	check("cat", 1, "0ant 1* 2dog")
	n.want(t, 422, nil, "POST", notes+"/search", `{"text":"cat","neighbors":11}`)
	n.want(t, 422, nil, "POST", notes+"/search", `{"text":"cat","neighbors":-1}`)
}
