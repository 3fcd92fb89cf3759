package admin

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/content"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
)

var (
	program = cli.Program{Version: "v1", Commands: []cli.Commands{Commands, content.Commands}}
	snipctl = ctltest.Runner(program)
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
