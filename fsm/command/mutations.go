package command

// Mutations returns what a single mutation or a batch changes, in order. It returns nil for other commands.
func (c *Command) Mutations() []*Mutation {
	if m := c.GetMutation(); m != nil {
		return []*Mutation{m}
	}
	return c.GetBatch().GetMutations()
}

// AssumeCollection sets AssumesCollection in the command's puts of documents, which would otherwise create a missing
// collection. It leaves out the puts after a batch's own deletion of the collection, which are meant to create it.
func (c *Command) AssumeCollection(exists bool) {
	for _, m := range c.Mutations() {
		exists = exists && m.GetDeleteCollection() == nil
		m.AssumesCollection = exists && m.GetPutDocument() != nil
	}
}
