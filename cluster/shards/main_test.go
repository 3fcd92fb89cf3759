package shards

import (
	"testing"

	"github.com/snipdb/snipdb/storage/testenv"
)

func TestMain(m *testing.M) {
	testenv.TakeTurn(6)
	m.Run()
}
