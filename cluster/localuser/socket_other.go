//go:build !linux

package localuser

import "net"

func socketUser(_, _ *net.TCPAddr) (uid int, err error) { return 0, errUnknown }
