package httpapi

import (
	"context"
	"log/slog"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// service is what all requests share.
type service struct {
	backend Backend
	admin   Admin
	opts    settings
	log     *slog.Logger
	// auditLog gets denied requests and administrators' changes.
	auditLog *slog.Logger
	metrics  *metrics
	sites    *sites

	gates  map[class]*gate
	bodies *semaphore.Weighted // bounds the memory of request bodies
	files  *semaphore.Weighted // bounds the part of it that uploads take
	tries  *rateLimits         // wrong tokens, by address
	sweeps sweeps
	// imported bounds the lines of all imports that are proposed at the same time.
	imported *semaphore.Weighted

	// consumers counts the requests that wait for a change.
	consumers atomic.Int64
	// written is the highest index of a write that was answered through this node.
	written atomic.Uint64
	// running ends when Shutdown begins.
	running context.Context
}

// isStopping reports whether Shutdown has begun.
func (s *service) isStopping() bool { return s.running.Err() != nil }
