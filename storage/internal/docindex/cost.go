package docindex

// The cost model that chooses between the two ways to evaluate a condition (evaluate.go). Its unit is the time to read
// one posting or one sort key, both of which are read in sequence.
const (
	// rowCost is for testing one leaf on one row, which misses the CPU cache.
	rowCost = 32
	// valueCost is for a term whose value a scan must look at, and rangeCost for one that its sort key decides.
	valueCost = 16
	rangeCost = 8
)

// rangeSamples is how many sort keys estimate the share of a field's terms that are in a range.
const rangeSamples = 64

// cheaperByRow reports whether testing a predicate on so many rows costs less than evaluating it term at a time.
func (s *Snapshot) cheaperByRow(p *predicate, rows int) bool {
	if rows*rowCost < int(s.rows) { // a term may have a posting for each row of the snapshot
		return true
	}
	// Most of the rows have most of the values, however many each has. A scan looks at each value only once.
	if 2*rows > int(s.rows) {
		return false
	}
	scan, leaves := p.scanCost()
	return rows*leaves*rowCost < scan
}

// scanCost estimates the cost of finding the terms that a predicate accepts, and counts its leaves.
func (p *predicate) scanCost() (cost, leaves int) {
	switch {
	case len(p.operands) > 0:
		for _, operand := range p.operands {
			operandCost, operandLeaves := operand.scanCost()
			cost += operandCost
			leaves += operandLeaves
		}
		return cost, leaves
	case p.keys == nil:
		return p.scanned * valueCost, 1
	}
	low, high := roundKey(p.Range.Low), roundKey(p.Range.High)
	step := len(p.keys)/rangeSamples + 1
	cost = len(p.keys)
	for i := 0; i < len(p.keys); i += step {
		if outside := p.keys[i] < low || p.keys[i] > high; !outside { // as in inRange
			cost += step * rangeCost
		}
	}
	return cost, 1
}
