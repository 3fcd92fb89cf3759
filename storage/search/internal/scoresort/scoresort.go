// Package scoresort sorts the lists of a search by their scores.
//
// A hybrid search sorts five lists of 100 to 200 hits. A comparison sort mispredicts about every second branch, so a
// radix sort is several times as quick.
package scoresort

import (
	"math"
	"slices"
)

// The radix sort is for these lengths. A shorter list isn't worth its fixed cost, and the indexes of a longer one don't
// fit into a byte.
const minLength, maxLength = 32, 256

// Sort has the result of slices.SortFunc(list, compare). compare must put higher scores first, and no score is NaN.
func Sort[T any](list []T, score func(T) float64, compare func(a, b T) int) {
	if len(list) < minLength || len(list) > maxLength {
		slices.SortFunc(list, compare)
		return
	}
	// A key has the rounded score in its upper three bytes, and the element's index in the lowest.
	var buffers [2][maxLength]uint32
	keys := buffers[0][:len(list)]
	spare := buffers[1][:len(list)]
	for i, element := range list {
		keys[i] = descending(score(element))&^0xFF | uint32(i)
	}
	for shift := 8; shift < 32; shift += 8 {
		sortByByte(spare, keys, shift)
		keys, spare = spare, keys
	}
	unsorted := append(make([]T, 0, maxLength), list...)
	for i, key := range keys {
		list[i] = unsorted[uint8(key)]
	}
	// compare decides within each run of equal rounded scores.
	for from := 0; from < len(list); {
		to := from + 1
		for to < len(list) && keys[to]>>8 == keys[from]>>8 {
			to++
		}
		if to-from > 1 {
			slices.SortFunc(list[from:to], compare)
		}
		from = to
	}
}

// descending maps a score to an integer that doesn't rise if the score does.
func descending(score float64) uint32 {
	bits := math.Float32bits(float32(score))
	if score < 0 {
		return bits // with the sign bit, so behind all other scores
	}
	return ^bits & math.MaxInt32 // this also drops the sign of -0
}

// sortByByte copies keys to sorted in the order of one of their bytes, by a stable counting sort.
func sortByByte(sorted, keys []uint32, shift int) {
	var starts [256]uint16
	for _, key := range keys {
		starts[uint8(key>>shift)]++
	}
	var sum uint16
	for digit, count := range &starts {
		starts[digit] = sum
		sum += count
	}
	for _, key := range keys {
		start := &starts[uint8(key>>shift)]
		sorted[*start] = key
		*start++
	}
}
