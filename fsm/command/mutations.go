package command

// Mutations returns what a single mutation or a batch changes, in order. It returns nil for other commands.
func (c *Command) Mutations() []*Mutation {
	if m := c.GetMutation(); m != nil {
		return []*Mutation{m}
	}
	return c.GetBatch().GetMutations()
}

// AssumeCollection sets AssumesCollection in the command's puts of documents, which would otherwise create a missing
// collection.
func (c *Command) AssumeCollection(exists bool) {
	for _, m := range c.Mutations() {
		m.AssumesCollection = exists && m.GetPutDocument() != nil
	}
}
