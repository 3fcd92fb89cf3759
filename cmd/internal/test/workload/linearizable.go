package workload

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// MaxUnknowns is how many writes with an unknown outcome a document may have. Each may take effect at
	// any time, so with many of them almost any history would be accepted.
	MaxUnknowns = 24
	// keyBudget bounds porcupine's search for one document.
	keyBudget = 30 * time.Second
)

// register is the state of one document in the model. It is comparable.
type register struct {
	present                     bool
	title, content, model, rest string
	// rev is the revision, or that of the deletion. It is 0 after a write of
	// unknown outcome, until a read shows it; it must be above floor then.
	rev, floor uint64
}

// revision reports whether the register may have this revision, and sets it.
func (r register) revision(rev uint64) (register, bool) {
	if r.rev == 0 && rev > r.floor {
		r.rev = rev
	}
	return r, r.rev == rev
}

// step is the sequential specification of one document.
func step(state, input, _ any) (bool, any) {
	r := state.(register)
	o := input.(*Op)
	switch {
	case o.Outcome == Refused:
		next, ok := r.refuse(o)
		return ok, next
	case o.IsRead():
		next, ok := r.read(o.Seen)
		return ok, next
	case o.Outcome == Unknown:
		// That it was not applied needs no case of its own: porcupine may order
		// it after all other calls.
		if next, ok := r.meets(o); ok {
			next.apply(o)
			next.rev = 0
			next.floor = max(r.rev, r.floor)
			return true, next
		}
		return true, r
	}
	if o.ChangesNothing() {
		return !r.present, r
	}
	next, ok := r.meets(o)
	if !ok || o.Index > 0 && o.Index <= max(r.rev, r.floor) || o.creates() && o.Created == r.present {
		return false, r
	}
	next.apply(o)
	next.rev, next.floor = o.Index, 0
	if o.Index == 0 { // with several shards the revision is unknown
		next.floor = max(r.rev, r.floor)
	}
	return true, next
}

func (r register) read(seen *Seen) (register, bool) {
	if seen == nil {
		return r, !r.present
	}
	same := seen.Title == r.title && seen.Content == r.content && seen.Model == r.model && seen.Rest == r.rest
	if !r.present || seen.Damage != "" || !same {
		return r, false
	}
	return r.revision(seen.Revision)
}

// refuse checks a rejected write against the state.
func (r register) refuse(o *Op) (register, bool) {
	switch wire.Code(o.Code) {
	case wire.CodeNotFound:
		return r, !r.present
	case wire.CodeAlreadyExists:
		return r, r.present && o.IfAbsent
	}
	if o.Current > 0 {
		if !r.present || o.Current == o.IfMatch {
			return r, false
		}
		return r.revision(o.Current)
	}
	return r, !r.present || r.rev != o.IfMatch
}

// meets reports whether a write can be applied here, by its condition and kind.
func (r register) meets(o *Op) (register, bool) {
	if o.IfAbsent && r.present || o.IfMatch > 0 && !r.present || !o.creates() && !r.present {
		return r, false
	}
	if o.IfMatch > 0 {
		return r.revision(o.IfMatch)
	}
	return r, true
}

// apply changes the register as the write does.
func (r *register) apply(o *Op) {
	parts := [fields]*string{
		fieldTitle:   &r.title,
		fieldContent: &r.content,
		fieldModel:   &r.model,
		fieldRest:    &r.rest,
	}
	for f, at := range parts {
		if value, sets := o.sets(field(f)); sets {
			*at = value
		}
	}
	r.present = !o.deletes()
}

// registerModel is the specification for porcupine.
var registerModel = porcupine.Model{
	Init: func() any { return register{} },
	Step: step,
	DescribeOperation: func(input, _ any) string {
		o := input.(*Op)
		return fmt.Sprintf("#%d %s %s %s@%d", o.ID, o.Kind, o.Token, o.Outcome, o.Index)
	},
}

// byRegister groups the calls by document or collection.
func byRegister(ops []*Op) map[string][]*Op {
	keys := map[string][]*Op{}
	for _, o := range ops {
		if isRegisterKind(o.Kind) {
			keys[o.Key] = append(keys[o.Key], o)
		}
	}
	return keys
}

// forPorcupine returns the calls of one document that matter for linearizability.
func forPorcupine(ops []*Op) (history []porcupine.Operation, unknowns int) {
	for _, o := range ops {
		if o.Outcome == Failed || o.IsRead() && o.Level != client.LevelLinearizable {
			continue
		}
		end := o.Return
		if o.Outcome == Unknown {
			end = math.MaxInt64
			unknowns++
		}
		history = append(history, porcupine.Operation{ClientId: o.Client, Input: o, Call: o.Call, Return: end})
	}
	return history, unknowns
}

// CheckLinearizable checks each document separately. If dir is set, it gets a
// picture of each history that fails.
func CheckLinearizable(ops []*Op, workers int, dir string) (Linearized, Violations) {
	start := time.Now()
	keys := byRegister(ops)
	var (
		mu    sync.Mutex // guards found and done
		found Violations
		done  Linearized
		wg    sync.WaitGroup
		next  = make(chan string)
	)
	for range workers {
		wg.Go(func() {
			for key := range next {
				history, unknowns := forPorcupine(keys[key])
				v := checkKey(key, history, unknowns, dir)
				mu.Lock()
				done.Keys++
				done.Ops += len(history)
				done.MostOps = max(done.MostOps, len(history))
				done.MostUnknowns = max(done.MostUnknowns, unknowns)
				found = append(found, v...)
				mu.Unlock()
			}
		})
	}
	for key := range keys {
		next <- key
	}
	close(next)
	wg.Wait()
	slices.SortFunc(found, func(a, b Violation) int { return slices.Compare([]byte(a.Key), []byte(b.Key)) })
	done.Took = time.Since(start)
	return done, found
}

func checkKey(key string, history []porcupine.Operation, unknowns int, dir string) (found Violations) {
	const checker = "linearizable"
	if unknowns > MaxUnknowns {
		found.Add(checker, key, "%d of %d calls have an unknown outcome: too many to prove anything",
			unknowns, len(history))
		return found
	}
	if len(history) == 0 {
		return nil
	}
	result, info := porcupine.CheckOperationsVerbose(registerModel, history, keyBudget)
	switch result {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		found.Add(checker, key, "no result after %v for %d calls, %d of unknown outcome", keyBudget, len(history), unknowns)
		return found
	}
	detail := fmt.Sprintf("%d calls are not linearizable", len(history))
	if dir != "" {
		path := filepath.Join(dir, "linearizable-"+key+".html")
		if file, err := os.Create(path); err == nil {
			if err := porcupine.Visualize(registerModel, info, file); err == nil {
				detail += "; see " + path
			}
			_ = file.Close()
		}
	}
	found.Add(checker, key, "%s", detail)
	return found
}
