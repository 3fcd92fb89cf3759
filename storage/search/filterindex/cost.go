package filterindex

// The cost model that chooses between the two ways to evaluate a condition (evaluate.go). Its unit is the time to read
// one posting or one sort key, both of which are read in sequence.
const (
	// rowCost is the cost of testing one comparison (a leaf of the condition) on one row, which misses the CPU cache.
	rowCost = 32
	// valueCost is the cost of scanning a term whose value must be read. rangeCost is the cost if the term's sort key
	// is enough to decide.
	valueCost = 16
	rangeCost = 8
)

// rangeSamples is how many sort keys are sampled to estimate what fraction of a field's terms is in a range.
const rangeSamples = 64

// cheaperByRow reports whether testing a predicate on each of the given number of rows is cheaper than evaluating it
// term at a time, through the posting lists.
func (s *Snapshot) cheaperByRow(p *predicate, rows int) bool {
	if rows*rowCost < int(s.rows) { // cheaper than reading one posting list, which may list every row
		return true
	}
	// More than half of the rows probably contain most of the distinct values, however many values a row has. A scan of
	// the terms is cheaper then, because it looks at each value only once.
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
