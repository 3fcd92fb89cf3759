//go:build go1.27

package text

// unicodeOffset stands for the tables of Unicode 17 in Version.
const unicodeOffset = 1700
