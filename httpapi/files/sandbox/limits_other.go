//go:build !linux

package sandbox

import (
	"errors"
	"os/exec"
	"time"
)

// The server runs only on Linux. These functions let the API compile elsewhere.

func killAsGroup(*exec.Cmd) {}

type processLimits struct{}

func (*processLimits) set(int64, time.Duration) error { return errors.ErrUnsupported }

func residentMemory(int) int64 { return 0 }

func cpuTime(int) time.Duration { return 0 }
