package wire

// Go gives a missing owner and a list without entries the same value as a field that was left out: nil. The types of
// this file keep the two apart, so that a failed lookup or an empty selection can't widen a call to everybody.

// Only is a list of ids, owners or collections that limits a call. A field of the type *Only that is left out sets no
// limit, whereas a list without entries matches nothing. The function Only of package client makes one from a slice.
type Only[T string | Owner] []T

// Items returns the entries of the list. The result is nil only if the list was left out.
func (o *Only[T]) Items() []T {
	switch {
	case o == nil:
		return nil
	case *o == nil:
		return []T{}
	}
	return *o
}

// OwnerCondition limits a call to one owner. Give it a *Owner. A field of this type that is left out sets no limit,
// whereas the client refuses a nil pointer.
type OwnerCondition interface{ isOwnerCondition() }

func (*Owner) isOwnerCondition() {}

// anyOwner is the condition that every owner meets.
type anyOwner struct{}

func (anyOwner) isOwnerCondition() {}

// OrAny returns the condition that selects o, or that sets no limit if o is nil. It is for programs that may see every
// owner's documents, and for the Owner of a hit, which is nil if the document has none.
func (o *Owner) OrAny() OwnerCondition {
	if o == nil {
		return anyOwner{}
	}
	return o
}
