package shards

import "testing"

func TestCountsAreAddedOnlyIfNoSlotIsInTwoViews(t *testing.T) {
	for _, c := range []struct {
		name string
		a, b readPosition
		want bool
	}{
		{"at rest", readPosition{Slots: slotSet{1}}, readPosition{Slots: slotSet{2}}, true},
		{"migrated between the views", readPosition{Slots: slotSet{3}}, readPosition{Slots: slotSet{2}}, false},
		{"leaving", readPosition{Leaving: slotSet{1}}, readPosition{Slots: slotSet{1}}, false},
		{"arriving", readPosition{Slots: slotSet{1}}, readPosition{Arriving: slotSet{1}}, false},
	} {
		if got := disjoint(map[string]readPosition{"a": c.a, "b": c.b}); got != c.want {
			t.Errorf("%s: disjoint is %t", c.name, got)
		}
	}
}
