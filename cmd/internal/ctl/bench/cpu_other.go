//go:build !unix

package bench

// ownCPU would return the CPU time of this process.
func ownCPU() float64 { return 0 }
