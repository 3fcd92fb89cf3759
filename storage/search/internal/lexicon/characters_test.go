package lexicon

import "testing"

func TestClassesAreFoundAtTheirFirstUse(t *testing.T) {
	const unusual = 0xA000 // no other test has this Yi syllable
	if classes[unusual].Swap(0) != 0 {
		t.Error("the table is filled when the program starts")
	}
	defer classes[unusual].Store(0)
	for r := range rune(len(classes) + 1) {
		if first, second := ClassOf(r), ClassOf(r); first != findClass(r) || second != first {
			t.Fatalf("%U is of class %d, then %d, want %d", r, first, second, findClass(r))
		}
	}
}
