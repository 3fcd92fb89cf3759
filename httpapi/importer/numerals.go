package importer

import (
	"strconv"
	"strings"
)

// maxNumeral is the largest number that is written in letters or Roman numerals, whose length grows with the number.
const maxNumeral = 3999

const latinLetters = "abcdefghijklmnopqrstuvwxyz"

// listNumber returns the number of an item in a list, in a style that has the name of HTML's attribute "type":
// "a", "A", "i" or "I". Any other style is decimal. After z come aa, ab and so on.
func listNumber(n int, style string) string {
	switch {
	case n < 1 || n > maxNumeral:
	case style == "A" || style == "I":
		return strings.ToUpper(listNumber(n, strings.ToLower(style)))
	case style == "i":
		return romanNumeral(n)
	case style == "a":
		text := ""
		for ; n > 0; n = (n - 1) / len(latinLetters) {
			text = string(latinLetters[(n-1)%len(latinLetters)]) + text
		}
		return text
	}
	return strconv.Itoa(n)
}

func romanNumeral(n int) string {
	var text strings.Builder
	values := []int{1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1}
	for i, letters := range strings.Fields("m cm d cd c xc l xl x ix v iv i") {
		text.WriteString(strings.Repeat(letters, n/values[i]))
		n %= values[i]
	}
	return text.String()
}
