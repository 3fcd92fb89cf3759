package vectorcache

import (
	"testing"
	"testing/synctest"

	"github.com/snipdb/snipdb/cluster/fair"
)

func TestOwnersTakeTurnsInScanningTheDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Cache{databaseScan: fair.NewSemaphore(fair.Limits{Capacity: 1})}
		began, next := make(chan fair.Owner), make(chan struct{})
		for _, o := range []fair.Owner{"a", "a", "a", "a", "b"} {
			go func() {
				end, _ := c.BeginDatabaseScan(t.Context(), o)
				began <- o
				<-next
				end()
			}()
			synctest.Wait()
		}
		var order fair.Owner
		for range 5 {
			order += <-began
			next <- struct{}{}
		}
		if order != "abaaa" {
			t.Errorf("order: %s", order)
		}
	})
}
