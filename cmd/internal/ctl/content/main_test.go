package content

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/cmd/internal/ctl/admin"
	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
)

var (
	program = cli.Program{Version: "v1", Commands: []cli.Commands{Commands, admin.Commands}}
	snipctl = ctltest.Runner(program)
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
