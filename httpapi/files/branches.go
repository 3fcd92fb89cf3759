package files

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// This file finds the messages of a branching chat that were discarded, or that its export has twice. An export of
// Claude or LibreChat may name no current branch, which is then that of the last message.

// In a branching chat each message names its parent, and the chat names the last message of the branch that it shows.
var (
	parentNames = []string{"parent", "parentid", "parentmessageid", "parentmessageuuid"}
	leafNames   = []string{"currentnode", "currentleafmessageuuid", "currentid", "currentmessageid", "currnode"}
)

// These name messages in Source.LeftOut.
const (
	discardedMessages = "discarded messages of branching chats"
	repeatedMessages  = "messages that the export of a chat repeats"
)

// messageID returns the id by which other messages name their parent. LibreChat also exports the id of its database.
func (f fields) messageID() string { return cmp.Or(f["messageId"].text, f.id()) }

// leafOf returns the id of the last message that a chat shows, or "".
func leafOf(chat fields) string {
	if name := chat.find(leafNames, isScalar); name != "" {
		return chat[name].text
	}
	// LibreChat doesn't name the current branch. It opens a chat at the newest version of each message, which it
	// exports last.
	if chat["messages"].json.Kind() != '[' || !bytes.Contains(chat["messages"].json, []byte(`"isCreatedByUser"`)) {
		return ""
	}
	var list []struct {
		ID   string `json:"messageId"`
		Chat string `json:"conversationId"`
	}
	if json.Unmarshal(chat["messages"].json, &list) != nil {
		return ""
	}
	leaf := ""
	for _, message := range list {
		// The first messages of all chats have the same parent, so in a list of several chats they look like versions.
		if message.Chat != list[0].Chat {
			return ""
		}
		leaf = message.ID
	}
	return leaf
}

// discardedIn returns the ids of the messages in a list or object that branch off the chat as it is shown: answers that
// were generated again, questions that were edited, and what followed them. leaf is the last message shown, or "".
func discardedIn(messages jsontext.Value, leaf string) map[string]bool {
	parents := map[string]string{}
	children := map[string][]string{}
	models := map[string]string{} // Open WebUI shows the answers of several models side by side
	add := func(id string, raw jsontext.Value) (parentField string) {
		f, _ := jsonFields(raw) // a value that isn't an object has no parent
		id = cmp.Or(id, f.messageID())
		parentField = f.find(parentNames, func(v value) bool { return isScalar(v) || v.empty })
		if id != "" && parentField != "" {
			parent := f[parentField].text // "" for the versions of the first question
			parents[id] = parent
			children[parent] = append(children[parent], id)
			models[id] = cmp.Or(f["modelIdx"].text, "0")
		}
		return parentField
	}
	var list []jsontext.Value
	var byID map[string]jsontext.Value
	if json.Unmarshal(messages, &list) != nil && json.Unmarshal(messages, &byID) != nil {
		return nil
	}
	for id, raw := range byID {
		add(id, raw)
	}
	for i, raw := range list {
		parentField := add("", raw)
		// Claude's export may name no leaf. Its messages are in chronological order, so the last one is the leaf.
		if parentField == claudeParent && i == len(list)-1 && leaf == "" {
			// Unless its parent is a message of the list, the parents may all be one placeholder. All other messages
			// would then be discarded as its siblings.
			if f, _ := jsonFields(raw); parents[f[claudeParent].text] != "" {
				leaf = f.id()
			}
		}
	}
	// Messages without a parent are versions of the first question only if each was answered. In a flat chat, most have
	// no parent.
	if slices.ContainsFunc(children[""], func(id string) bool { return len(children[id]) == 0 }) {
		delete(children, "")
	}
	// Walk from the leaf to the root, and collect the siblings of each message on the way.
	shown := map[string]bool{}
	var branches []string
	for id := leaf; id != "" && !shown[id]; id = parents[id] {
		if _, known := parents[id]; !known {
			break
		}
		shown[id] = true
		for _, sibling := range children[parents[id]] {
			if models[sibling] == models[id] {
				branches = append(branches, sibling)
			}
		}
	}
	// Those that aren't shown are discarded, and so are their descendants, which a breadth-first search finds.
	discarded := map[string]bool{}
	for i := 0; i < len(branches); i++ {
		if id := branches[i]; !shown[id] && !discarded[id] {
			discarded[id] = true
			branches = append(branches, children[id]...)
		}
	}
	return discarded
}

const claudeParent = "parent_message_uuid"

// markRepeated marks the messages of a list that are also among earlier ones. Open WebUI exports all messages of a chat
// in "history", and those of the current branch again in "messages", where some versions have no ids.
func markRepeated(list, earlier []record) {
	type key struct{ id, speaker, text string }
	keys := func(rec record) (byID, byText key) {
		if rec.doc != nil {
			return key{id: rec.doc.ID}, key{text: strings.Join(rec.doc.Content, "")}
		}
		return key{id: rec.id}, key{speaker: rec.speaker, text: rec.fields[rec.textField].plain()}
	}
	seen := map[key]bool{}
	for _, rec := range earlier {
		byID, byText := keys(rec)
		seen[byID] = true
		seen[byText] = true
	}
	delete(seen, key{}) // a message without id, speaker and text repeats nothing
	for i, rec := range list {
		// A message is compared by its id, and by its speaker and text only if it has none.
		if byID, byText := keys(rec); seen[cmp.Or(byID, byText)] {
			list[i].leftOutAs = repeatedMessages
		}
	}
}

// hasHistory reports whether a chat is one of Open WebUI.
func hasHistory(chat fields) bool {
	if chat["history"].json.Kind() != '{' || chat["messages"].json.Kind() != '[' {
		return false
	}
	history, _ := jsonFields(chat["history"].json) // input.records reports the error
	return history["messages"].json.Kind() == '{'
}

// flattenMessageTree turns LibreChat's "messagesTree", where each message is among the "children" of the one before it,
// into its other form of export: a list of "messages". A chat of 20 messages would exceed limit.MaxDepth otherwise. Any
// other value is returned as it is.
func flattenMessageTree(raw jsontext.Value) jsontext.Value {
	if raw.Kind() != '{' || !bytes.Contains(raw, []byte(`"messagesTree"`)) {
		return raw
	}
	t := messageTree{dec: jsontext.NewDecoder(bytes.NewBuffer(raw))}
	chat, err := t.object("messagesTree")
	if err != nil || len(t.messages) == 0 {
		return raw
	}
	flat := slices.Concat([]byte(`{"messages":[`), bytes.Join(t.messages, []byte(",")), []byte("],"), chat[1:])
	if !jsontext.Value(flat).IsValid() { // the chat has no other member, or already has "messages"
		return raw
	}
	return flat
}

// messageTree collects messages in preorder. The decoder bounds their depth.
type messageTree struct {
	dec      *jsontext.Decoder
	messages [][]byte
}

// object returns the next object without the named list, whose messages it collects.
func (t *messageTree) object(list string) ([]byte, error) {
	if t.dec.PeekKind() != '{' || len(t.messages) > limit.MaxObjects {
		return nil, errNothing
	}
	var members [][]byte
	_, err := t.dec.ReadToken()
	for err == nil && t.dec.PeekKind() != '}' {
		var name, value jsontext.Value
		name, err = t.dec.ReadValue()
		name = name.Clone() // the decoder reuses its buffer
		if err == nil && string(name) == `"`+list+`"` && t.dec.PeekKind() == '[' {
			err = t.list()
		} else if err == nil {
			value, err = t.dec.ReadValue()
			members = append(members, slices.Concat(name, []byte(":"), value))
		}
		if len(members) > limit.MaxObjects {
			err = errTooManyJSON
		}
	}
	if err == nil {
		_, err = t.dec.ReadToken()
	}
	return slices.Concat([]byte("{"), bytes.Join(members, []byte(",")), []byte("}")), err
}

// list collects the messages of the next list, and their descendants.
func (t *messageTree) list() error {
	_, err := t.dec.ReadToken()
	for err == nil && t.dec.PeekKind() != ']' {
		at := len(t.messages)
		t.messages = append(t.messages, nil) // reserve its place before those of its children
		var message []byte
		message, err = t.object("children")
		t.messages[at] = message
	}
	if err == nil {
		_, err = t.dec.ReadToken()
	}
	return err
}
