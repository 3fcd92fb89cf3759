package probe

import (
	"testing"

	"github.com/snipdb/snipdb/storage/teststep"
)

func TestUnit(t *testing.T) {}

func TestUncached(t *testing.T) { teststep.PreventCaching() }

//test:cluster
func TestCluster(t *testing.T) {}

//test:models
func TestDownload(t *testing.T) {}
