//go:build !go1.27

package text

// unicodeOffset stands for the tables of Unicode 15 in Version.
const unicodeOffset = 0
