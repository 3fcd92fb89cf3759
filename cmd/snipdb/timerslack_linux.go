package main

// Go's scheduler wakes up every few microseconds while threads are in RocksDB. With a
// timer slack of 1 ms the kernel joins these wake-ups, and a write costs 7 to 20 % less
// CPU time. Threads inherit the slack, so it is set before Go starts any.

/*
#include <sys/prctl.h>

__attribute__((constructor)) static void set_timer_slack(void) {
	prctl(PR_SET_TIMERSLACK, 1000 * 1000); // ns
}
*/
import "C"
