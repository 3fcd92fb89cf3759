// Package admission decides whether a node takes one more write.
//
// A node has one Gate. It keeps a budget for the writes in flight, and checks the data disk, the
// memory, the pressure on the storage and how many entries wait to be applied. Nothing here waits,
// and every decision takes constant time.
//
// Invariant G3: what a write takes from the budget is released when its outcome is known,
// even if its caller has left. So the budget bounds the memory that writes use.
package admission
