package clients

import (
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

// Julep's own SDK works with the URL of a follower as its base URL. The test needs npm, so
func TestGeneratedJulepSDK(t *testing.T) {
	p := apitest.NewProgram(t, "../../../../../httpapi/testdata/clients/julep", "Julep's SDK against real nodes")
	p.InstallNode(t)
	model := NewModelServer(t)
	model.Dimensions, model.Sent = 3, 3 // as in main.js
	c := proctest.Start(t, model.Cluster("words"))
	p.Run(t, "env", "JULEP_API_KEY=none", "JULEP_BASE_URL="+c.Followers()[0].URL+"/julep", "node", "main.js")
}
