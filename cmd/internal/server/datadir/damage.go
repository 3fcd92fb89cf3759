package datadir

import (
	"fmt"
	"regexp"
	"strings"
)

// damageText matches the errors of a database whose files are damaged or missing. RocksDB's errors have no codes.
var damageText = regexp.MustCompile(`the data is corrupt|IO error: No such file`)

// ExplainDamage adds advice to an error that says that the state's files are damaged or missing. It returns other
// errors unchanged.
func (d *Dir) ExplainDamage(err error) error {
	if err == nil || !strings.Contains(err.Error(), d.State()) || !damageText.MatchString(err.Error()) {
		return err
	}
	return fmt.Errorf("%w; if you can't repair this node's state, start it with an empty data directory, so that it "+
		"gets everything from the other members; if there are none, restore a backup", err)
}
