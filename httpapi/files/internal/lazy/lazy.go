// Package lazy compiles large regular expressions on first use, so that a program doesn't pay for them at each start.
// Unicode classes and counted repetitions make an expression large; GODEBUG=inittrace=1 shows the cost.
package lazy

import (
	"regexp"
	"sync"
)

// Regexp returns a function that returns regexp.MustCompile(expression), which it calls only once.
func Regexp(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
