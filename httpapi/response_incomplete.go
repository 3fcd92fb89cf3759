package httpapi

import "encoding/json"

// markIncomplete sets the body of a replayed response, without the fields that are no longer known.
func (rep *reply) markIncomplete(body any, unknown ...string) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	fields := map[string]json.RawMessage{"incomplete": json.RawMessage("true")}
	if err := json.Unmarshal(encoded, &fields); err != nil {
		return err
	}
	for _, name := range unknown {
		delete(fields, name)
	}
	rep.body = fields
	return nil
}
