package bert

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// This file reads the part of Python's pickle format that torch.save writes for a model's weights. A pickle is a
// program for a stack machine, and may call any Python function. Nothing is called here: a call becomes a value that
// records it.

// A pickled value is nil, a bool, an int, a string, or one of these.
type (
	pickledTuple []any
	pickledDict  map[string]any
	// pickledName is the name of a function or a class, such as torch.FloatStorage.
	pickledName string
	pickledCall struct {
		function  pickledName
		arguments pickledTuple
	}
)

var errDamagedPickle = errors.New("its list of tensors is damaged")

// unpickler is the stack machine. After an error, its methods return zero values.
type unpickler struct {
	input []byte
	stack []any
	marks []int // the length of the stack at each open MARK
	memo  map[int]any
	err   error
}

// unpickle returns the value of a pickle of protocol 2. Its time and memory are linear in the pickle's length.
func unpickle(input []byte) (any, error) {
	const stop = '.'
	u := &unpickler{input: input, memo: map[int]any{}}
	for opcode := u.number(1); opcode != stop && u.err == nil; opcode = u.number(1) {
		u.run(opcode)
	}
	value := u.pop()
	return value, u.err
}

// run executes one instruction. The comments have the names in Python's module pickletools.
func (u *unpickler) run(opcode int) {
	switch opcode {
	case 0x80: // PROTO
		u.number(1)
	case 'N': // NONE
		u.push(nil)
	case 0x88, 0x89: // NEWTRUE, NEWFALSE
		u.push(opcode == 0x88)
	case 'K': // BININT1
		u.push(u.number(1))
	case 'M': // BININT2
		u.push(u.number(2))
	case 'J': // BININT
		u.push(int(int32(u.number(4))))
	case 'X': // BINUNICODE
		u.push(string(u.take(u.number(4))))
	case 'c': // GLOBAL
		u.push(pickledName(u.line() + "." + u.line()))
	case 'q': // BINPUT
		u.memo[u.number(1)] = u.top()
	case 'r': // LONG_BINPUT
		u.memo[u.number(4)] = u.top()
	case 'h': // BINGET
		u.push(u.memo[u.number(1)])
	case 'j': // LONG_BINGET
		u.push(u.memo[u.number(4)])
	case '(': // MARK
		u.marks = append(u.marks, len(u.stack))
	case ')': // EMPTY_TUPLE
		u.push(pickledTuple{})
	case 0x85, 0x86, 0x87: // TUPLE1, TUPLE2, TUPLE3
		u.push(u.popLast(opcode - 0x84))
	case 't': // TUPLE
		u.push(u.popToMark())
	case '}': // EMPTY_DICT
		u.push(pickledDict{})
	case 's': // SETITEM
		u.setItems(u.popLast(2))
	case 'u': // SETITEMS
		u.setItems(u.popToMark())
	case 'R': // REDUCE
		arguments, _ := u.pop().(pickledTuple)
		function, _ := u.pop().(pickledName)
		if function == "collections.OrderedDict" { // it is created empty, and SETITEMS fills it
			u.push(pickledDict{})
		} else {
			u.push(pickledCall{function, arguments})
		}
	case 'b': // BUILD sets an object's attributes, which have no weights
		u.pop()
	case 'Q': // BINPERSID would load the storage that a tuple describes; the tuple stays on the stack in its place
	default:
		u.err = fmt.Errorf("its list of tensors has the pickle opcode %#02x, which is not supported", opcode)
	}
}

// check records errDamagedPickle unless ok. It returns false if there has been any error.
func (u *unpickler) check(ok bool) bool {
	if !ok && u.err == nil {
		u.err = errDamagedPickle
	}
	return u.err == nil
}

func (u *unpickler) take(n int) (taken []byte) {
	if u.check(n >= 0 && n <= len(u.input)) {
		taken, u.input = u.input[:n], u.input[n:]
	}
	return taken
}

// number reads an unsigned number of up to four bytes.
func (u *unpickler) number(length int) int {
	var padded [4]byte
	copy(padded[:], u.take(length))
	return int(binary.LittleEndian.Uint32(padded[:]))
}

func (u *unpickler) line() string {
	line := u.take(bytes.IndexByte(u.input, '\n'))
	u.take(1)
	return string(line)
}

func (u *unpickler) push(value any) { u.stack = append(u.stack, value) }

func (u *unpickler) top() any {
	if !u.check(len(u.stack) > 0) {
		return nil
	}
	return u.stack[len(u.stack)-1]
}

func (u *unpickler) pop() any {
	value := u.top()
	u.popLast(1)
	return value
}

func (u *unpickler) popLast(n int) pickledTuple {
	from := len(u.stack) - n
	if !u.check(n >= 0 && from >= 0) {
		return nil
	}
	values := slices.Clone(u.stack[from:]) // the next push overwrites this part of the stack
	u.stack = u.stack[:from]
	return values
}

func (u *unpickler) popToMark() pickledTuple {
	if !u.check(len(u.marks) > 0) {
		return nil
	}
	mark := u.marks[len(u.marks)-1]
	u.marks = u.marks[:len(u.marks)-1]
	return u.popLast(len(u.stack) - mark)
}

// setItems adds keys and values, which alternate, to the dictionary on top of the stack.
func (u *unpickler) setItems(items pickledTuple) {
	dict, ok := u.top().(pickledDict)
	if !u.check(ok && len(items)%2 == 0) {
		return
	}
	for pair := range slices.Chunk(items, 2) {
		key, ok := pair[0].(string)
		if u.check(ok) {
			dict[key] = pair[1]
		}
	}
}
