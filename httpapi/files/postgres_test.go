package files

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestTablesOfPostgres(t *testing.T) {
	const vector = "id,text,town,embedding\n1,x,Leeds,\"[1,6e-05]\"\n"
	const two = `{"id":1,"text":"x","a_embedding":"[1,2]","b_embedding":"[3,4]"}`
	for _, c := range []struct {
		name, content string
		o             Options
		want, note    string
	}{
		{"a vector and a null", vector + "2,y,York,\n", Options{},
			`1||x[1 6e-05]|{"town":"Leeds"}` + "\n" + `2||y|{"town":"York"}`,
			"embedding = vector of 2 dimensions; id = id; text = text; town = metadata (string)"},
		{"row_to_json", `{"id":1,"text":"x","metadata":{"name":"N"},"embedding":"[1,2]"}`, Options{},
			`1|N|x[1 2]|{"name":"N"}`, "id = id; metadata = fields of the metadata"},
		{"a text that is null", vector + "2,,York,\n", Options{},
			`1||x[1 6e-05]|{"town":"Leeds"}` + "\n" + `2||town: York|{"town":"York"}`, ""},
		{"only a vector", "id,text,vector\n1,x,\"[1,2]\"\n2,,\"[3,4]\"\n", Options{},
			"1||x[1 2]|\n2||2[3 4]|", "id is stored as its text"},
		{"only a vector that is left out", "id,text,vector\n1,x,\"[1,2]\"\n2,,\"[3,4]\"\n", Options{Dimension: 3},
			"1||x|\n2||2|", ""},
		{"real[]", "id,text,vec\n1,x,\"{1,2}\"\n", Options{}, "1||x[1 2]|", ""},
		{"another dimension", vector, Options{Dimension: 3}, `1||x⏎⏎town: Leeds|{"town":"Leeds"}`,
			"they have 2 dimensions, and the collection has 3"},
		{"dropped vectors", vector, Options{DropVectors: true}, `1||x|{"town":"Leeds"}`, "left out"},
		{"a vector of zeros", `{"id":1,"text":"x","vector":"[0,0]"}`, Options{}, "1||x|", "zero"},
		{"zeros in the first row", "id,text,vector\n1,x,\"[0,0]\"\n2,y,\"[1,2]\"\n", Options{DefaultDimension: 3},
			"1||x|\n2||y[1 2]|", "zero"},
		{"an embedder of unknown dimension", `{"id":1,"text":"x"}` + "\n" + `{"id":2,"text":"y","vector":"[1,2]"}`,
			Options{DefaultDimension: -1}, "1||x|\n2||y|", "has begun with a text"},
		{"a damaged vector", "id,text,vector\n1,x,\"[1,2]\"\n2,y,[1\n3,z,\"[1,2]\"\n", Options{},
			"1||x[1 2]|\n2||y|{\"vector\":\"[1\"}\n3||z[1 2]|", "is no vector"},
		{"sparsevec", `{"id":1,"text":"x","vector":"{1:2}/9"}`, Options{}, `1||x|{"vector":"{1:2}/9"}`, "sparse"},
		{"two vectors", two, Options{}, `1||x|{"a_embedding":"[1,2]","b_embedding":"[3,4]"}`, "--vector"},
		{"one of two is named", two, Options{Vector: "b_embedding"}, "1||x[3 4]|", ""},
		{"another doesn't stand in for a null", `{"id":1,"text":"x","embedding":null,"image_vector":"[1,2]"}`,
			Options{}, `1||x|{"image_vector":"[1,2]"}`, "--vector"},
		{"an unusual name", "id,text,v\n1,x,\"[1,2]\"\n2,y,\n", Options{Vector: "V"}, "1||x[1 2]|\n2||y|", ""},
		{"a named vector of Qdrant", `{"id":1,"payload":{"text":"x"},"vector":{"a":[1,2],"b":[3,4]}}`,
			Options{Vector: "vector.b"}, "1||x[3 4]|", ""},
		{"a wrong name", vector, Options{Vector: "v"},
			`error: there is no field "v" for --vector; the fields are embedding, id, text, town`, ""},

		{"jsonb", "text,metadata,more\n" + `x,"{""id"": 7, ""author"": ""Ana""}","{""text"": ""b""}"`, Options{},
			`f.csv:1||x|{"author":"Ana","id":7,"more":{"text":"b"}}`, "more = metadata (object)"},
		{"mem0", "id,vector,payload\n" +
			`1,"[1,2]","{""data"": ""Likes tea"", ""hash"": ""h"", ""l"": ""to like tea""}"`,
			Options{}, `1||Likes tea[1 2]|{"data":"Likes tea","hash":"h","l":"to like tea"}`, "data = text"},
		{"a named text in JSON", "id,payload\n" + `1,"{""data"": ""x"", ""n"": 1}"`, Options{Text: []string{"data"}},
			`1||x|{"n":1}`, ""},
		{"only JSON", "id,data\n" + `1,"{""colour"": ""red"", ""size"": 1}"`, Options{},
			`1||{"colour": "red", "size": 1}|{"data":{"colour":"red","size":1}}`, "JSON is stored as its text"},
		{"arrays", "id,text,a,b,c,d,e\n" + `1,x,"{a,""b \""c"",NULL,""NULL""}","{{1,2},{3,4}}","{t,f}",{},"{01,2}"`,
			Options{Text: []string{"text"}},
			`1||x|{"a":["a","b \"c",null,"NULL"],"b":[[1,2],[3,4]],"c":[true,false],"d":[],"e":["01","2"]}`, ""},
		{"booleans", "id,text,a,b\n1,x,t,f\n2,y,f,\n", Options{},
			`1||x|{"a":true,"b":false}` + "\n" + `2||y|{"a":false}`, ""},
		{"times and floats", "id,text,a,b,c,d\n" +
			"1,x,2024-03-01 10:00:00+01,2024-03-01 10:00:00.123456+05:30,2024-03-01 10:00:00.5,1e-05", Options{},
			`1||x|{"a":"2024-03-01T09:00:00Z","b":"2024-03-01T04:30:00.123456Z","c":"2024-03-01T10:00:00.5","d":0.00001}`,
			""},
		{"JSON through COPY", `{"id":1,"text":"a\\nb"}` + "\n" + `{"id":2,"text":"\\"c\\""}`, Options{},
			"1||a⏎b|\n2||\"c\"|", "COPY"},
		{"JSON that may have come through COPY", `{"id":1,"text":"C:\\new","vector":"[1,2]"}`, Options{},
			`1||C:\new[1 2]|`, "psql -At"},

		{"look-alikes", "id,text,sex,form,cites\n" + `1,"{""a"": 1}",f,{name},"[1,2]"`, Options{Text: []string{"text"}},
			`1||{"a": 1}|{"cites":"[1,2]","form":"{name}","sex":"f"}`, ""},
		{"look-alikes among texts", "id,text,a,b,attack_vector,vector\n" +
			`1,"[1,2]",f,"{a,b}","[5,6]","[1,2]"` + "\n" + `2,y,m,"{a, b}",mail,"[3,4]"`, Options{},
			`1||[1,2][1 2]|{"a":"f","attack_vector":"[5,6]","b":"{a,b}"}` + "\n" +
				`2||y[3 4]|{"a":"m","attack_vector":"mail","b":"{a, b}"}`, ""},
		{"coordinates", "id,text,speed_vector\n1,x,\"[1,2,3]\"\n", Options{Dimension: 384},
			`1||x|{"speed_vector":"[1,2,3]"}`, "--vector"},
		{"a size", `{"id":1,"text":"x","embed_size":"[640,480]"}`, Options{}, `1||x|{"embed_size":"[640,480]"}`, ""},
		{"too many numbers for coordinates", `{"id":1,"text":"x","text_vec":"[1,2,3,4,5,6,7,8]"}`, Options{},
			"1||x[1 2 3 4 5 6 7 8]|", ""},
		{"a list of strings beside the vector", `{"id":1,"text":"x","vector_ids":["a"],"embedding":"[1,2]"}`,
			Options{}, `1||x[1 2]|{"vector_ids":["a"]}`, ""},
		{"a list of numbers beside the vector", `{"id":1,"text":"x","meta":{"rgb_vector":[7,8,9]},"embedding":"[1,2]"}`,
			Options{}, `1||x[1 2]|{"rgb_vector":[7,8,9]}`, ""},
		{"arrays of codes", "id,text,versions,zip\n" + `1,x,"{1.10,2.0}","{10115,20095}"`, Options{},
			`1||x|{"versions":["1.10","2.0"],"zip":["10115","20095"]}`, ""},
		{"a note in place of the text", "id,text,notes\n" + `1,,"{a,b}"`, Options{}, "1||{a,b}|", ""},
		{"members without a name, and like the text", "text,meta\n" + `tea,"{"""": 2, ""tag"": ""tea""}"`, Options{},
			`f.csv:1||tea|{"":2,"tag":"tea"}`, ""},
		{"strings of JSON", `{"id":1,"text":"x","a":"t","b":"{a,b}","c":"[1,2]"}`, Options{},
			`1||x|{"a":"t","b":"{a,b}","c":"[1,2]"}`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			name := nameFor(c.content)
			if got := read(t, name, c.content, c.o); got != c.want {
				t.Errorf("got\n%s\nwant\n%s", got, c.want)
			}
			result, err := ReadFile(name, []byte(c.content), c.o)
			if err != nil || !strings.Contains(strings.Join(result.Notes, "\n"), c.note) {
				t.Errorf("the notes lack %q: %+v, %v", c.note, result, err)
			}
		})
	}
}

func TestEscapedLinesInAFileNamedJSON(t *testing.T) {
	if got := read(t, "f.json", `{"id":1,"text":"\\"c\\""}`+"\n", Options{}); got != `1||"c"|` {
		t.Error(got)
	}
}

func TestADamagedLineDoesNotUnescapeTheOthers(t *testing.T) {
	lines := `{"id":1,"text":"\"C:\\new\""}` + "\n" + `{"id":2,"text":"\\"c\\""}`
	if got := read(t, "f.jsonl", lines, Options{}); !strings.HasPrefix(got, `1||"C:\new"|`) {
		t.Error(got)
	}
}

func TestAFoldersTableWithoutTheNamedVectorIsReadAsUsual(t *testing.T) {
	for _, content := range []string{
		"id,text\n1,x\n", "id,text,town,vector\n1,x,York,\"[1,2]\"\n", `{"id":1,"text":"x","vector":[1,2]}`,
	} {
		for _, embedded := range []bool{false, true} {
			name := nameFor(content)
			o := Options{InFolder: true, IsEmbedded: embedded}
			want, _ := ReadFile(name, []byte(content), o)
			o.Vector = "v"
			got, err := ReadFile(name, []byte(content), o)
			if err != nil || len(got.Documents) != 1 || !reflect.DeepEqual(got.Documents, want.Documents) {
				t.Fatalf("%q: got %+v, %v, want %+v", content, got, err, want)
			}
			if !strings.Contains(fmt.Sprint(got.Notes), `no field "v"`) {
				t.Errorf("%q: the notes are %q", content, got.Notes)
			}
		}
	}
}

func nameFor(content string) string {
	if content[0] == '{' {
		return "f.jsonl"
	}
	return "f.csv"
}

// If a table is sorted by a column, the first rows aren't typical of that column's values.
func TestTypesAreInferredFromTheLastRowToo(t *testing.T) {
	row := `x,f,f,"[` + strings.Repeat("0.123456789,", 30) + "1]\"\n"
	table := "text,sex,done,vector\n" + strings.Repeat(row, 1100) + "x,m,f,\n"
	const want = `{"done":false,"sex":"f"}`
	result, err := ReadFile("f.csv", []byte(table), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if got := string(result.Documents[0].Metadata); got != want {
		t.Errorf("the first row of a file has %s", got)
	}
	stream, err := Stream(strings.NewReader(table), Options{Prefix: "p"})
	if err != nil {
		t.Fatal(err)
	}
	items := slices.Collect(stream.Items)
	if got := string(items[0].Doc.Metadata); got != want || len(items) != 1101 {
		t.Errorf("the first of %d rows of a stream has %s", len(items), got)
	}
}

func TestAColumnThatIsEmptyAtFirstGetsItsTypeLater(t *testing.T) {
	table := "text,tags\n" + strings.Repeat(strings.Repeat("x", 300)+",\n", 1100) + "x,\"{a,b}\"\nx,none\nx,{c}\n"
	result, err := ReadFile("f.csv", []byte(table), Options{})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []string{`{"tags":["a","b"]}`, `{"tags":"none"}`, `{"tags":["c"]}`} {
		if got := string(result.Documents[1100+i].Metadata); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	if !strings.Contains(fmt.Sprint(result.Notes), `"tags" stays text`) {
		t.Errorf("the notes are %q", result.Notes)
	}
}

func TestTheColumnOfTheOwner(t *testing.T) {
	for _, c := range []struct{ field, content, want string }{
		{"who", "id,text,who\n1,x,007\n1,y,ben\n3,z,\n", "[&{user 007} &{user ben} <nil>] 0"},
		{"agent/m.who", "id,text,m\n" + `1,x,"{""who"": 7}"` + "\n2,y,{}\n3,z,\n", "[&{agent 7} <nil> <nil>] 0"},
		{"payload.who", `{"id":1,"payload":{"text":"x","who":"ana"}}`, "[&{user ana}] 0"},
		{"who", `{"id":"1","content":"x","metadata":{"who":"ana"}}`, "[&{user ana}] 0"},
		{"who", "id,text,who,meta\n" + `1,x,,"{""who"": ""ben""}"`, "[<nil>] 0"},
		{"who", `{"id":1,"text":"x","who":null,"meta":{"who":"ben"}}`, "[<nil>] 0"},
		{"who", `{"id":1,"who":"ana","payload":{"text":"x","who":"ben"}}`, "[&{user ana}] 0"},
		{"who", `{"id":1,"text":"x","meta":{"who":"ben"}}`, "[&{user ben}] 0"},
		{"meta.who", "id,text,who,meta\n" + `1,x,ana,"{""who"": ""ben""}"` + "\n2,y,ana,{}", "[&{user ben} <nil>] 0"},
		{"typo", "id,text,who\n1,x,ana\n", "[] 1"},
		{"who", `{"id":1,"text":"x","who":["ana"]}`, "[] 1"},
		{"", "id,text,owner\n" + `1,x,"{""type"": ""user"", ""id"": ""ana""}"`, "[<nil>] 0"},
	} {
		result, err := ReadFile(nameFor(c.content), []byte(c.content), Options{OwnerField: c.field, IDsPerOwner: true})
		if err != nil {
			t.Fatal(err)
		}
		var owners []string
		for _, doc := range result.Documents {
			owners = append(owners, fmt.Sprint(doc.Owner))
		}
		if got := fmt.Sprint(owners, len(result.Failures)); got != c.want {
			t.Errorf("%s of %q: the owners and failures are %s, want %s", c.field, c.content, got, c.want)
		}
	}
}
