package shards

import (
	"encoding/json"
	"testing"
)

// Some nodes of format level 13 choose the name of a list or a count by its conditions.
func TestEveryNameOfAListOrACountIsRead(t *testing.T) {
	for _, name := range []string{"list", "list_v2", "list_v3"} {
		var in readRequest
		must(t, json.Unmarshal([]byte(`{"`+name+`":{"Limit":7}}`), &in))
		if list := in.list(); list == nil || list.Limit != 7 {
			t.Errorf("%s is read as %+v", name, list)
		}
	}
	for _, name := range []string{"count", "count_v2", "count_v3", "count_by_owner"} {
		var in readRequest
		must(t, json.Unmarshal([]byte(`{"`+name+`":{"group_by":"n"}}`), &in))
		if count := in.count(); count == nil || count.GroupBy != "n" {
			t.Errorf("%s is read as %+v", name, count)
		}
	}
}
