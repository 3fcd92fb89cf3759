package chaos

import (
	"testing"
	"time"
)

func TestClosedSocketsShareAScan(t *testing.T) {
	scans := 0
	s := dialers{processes: func() map[int]string {
		scans++
		return nil
	}}
	earlier := time.Now().Add(-time.Second)
	for inode := range uint32(10) {
		s.owner(inode, earlier)
	}
	if scans != 1 {
		t.Errorf("%d scans for sockets that are older than the first scan; want 1", scans)
	}
	s.owner(10, time.Now())
	if scans != 2 {
		t.Errorf("%d scans after a new socket; want 2", scans)
	}
}
