package wire

import "fmt"

// NoEmbedderWarning says that a collection's texts get no vectors, and what to do. defaultEmbedder is the one that new
// collections get; "" if there is none, or if that is unknown.
func NoEmbedderWarning(collection, defaultEmbedder string) string {
	what := fmt.Sprintf(
		"the collection %q has no embedder, so its texts get no vectors and are found by their words only", collection)
	if defaultEmbedder == "" {
		return fmt.Sprintf("%s. To search by meaning, start the nodes with --model unless they have one, and run: "+
			"snipctl collection update %s --embedder local", what, collection)
	}
	return fmt.Sprintf("%s. Only new collections get the nodes' model by default. To search by meaning, run: "+
		"snipctl collection update %s --embedder %s", what, collection, defaultEmbedder)
}
