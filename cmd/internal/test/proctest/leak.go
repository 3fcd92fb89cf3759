package proctest

import (
	"fmt"
	"net/http"
	"os"

	"go.uber.org/goleak"
)

// leaked returns the exit code for a package whose tests passed: 1 if one of
// their goroutines is still running, such as a forgotten client or proxy.
func leaked() int {
	http1.CloseIdleConnections()
	http.DefaultClient.CloseIdleConnections()
	if err := goleak.Find(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}
