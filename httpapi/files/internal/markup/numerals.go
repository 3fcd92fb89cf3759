package markup

import (
	"fmt"
	"strconv"
	"strings"
)

// maxNumeral is the largest number that is written in letters or Roman numerals, whose length grows with the number.
const maxNumeral = 3999

const latinLetters = "abcdefghijklmnopqrstuvwxyz"

// ListNumber returns the number of an item in a list, in a style that has the name of HTML's attribute "type":
// "a", "A", "i" or "I". Any other style is decimal. After z come aa, ab and so on.
func ListNumber(n int, style string) string {
	switch {
	case n < 1 || n > maxNumeral:
	case style == "A" || style == "I":
		return strings.ToUpper(ListNumber(n, strings.ToLower(style)))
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

// alphabets has the formats of Word that count with letters or signs. After the last one they double them: aa, bb.
var alphabets = map[string][]rune{
	"lowerLetter":           []rune(latinLetters),
	"upperLetter":           []rune(strings.ToUpper(latinLetters)),
	"russianLower":          []rune("абвгдежзиклмнопрстуфхцчшщыэюя"),
	"russianUpper":          []rune("АБВГДЕЖЗИКЛМНОПРСТУФХЦЧШЩЫЭЮЯ"),
	"α":                     []rune("αβγδεζηθικλμνξοπρστυφχψω"),
	"hebrew2":               []rune("אבגדהוזחטיכלמנסעפצקרשת"),
	"arabicAlpha":           []rune("أبتثجحخدذرزسشصضطظعغفقكلمنهوي"),
	"chicago":               []rune("*†‡§"),
	"ganada":                []rune("가나다라마바사아자차카타파하"),
	"chosung":               []rune("ㄱㄴㄷㄹㅁㅂㅅㅇㅈㅊㅋㅌㅍㅎ"),
	"aiueoFullWidth":        []rune("アイウエオカキクケコサシスセソタチツテトナニヌネノハヒフヘホマミムメモヤユヨラリルレロワヲン"),
	"irohaFullWidth":        []rune("イロハニホヘトチリヌルヲワカヨタレソツネナラムウヰノオクヤマケフコエテアサキユメミシヱヒモセス"),
	"ideographTraditional":  []rune("甲乙丙丁戊己庚辛壬癸"),
	"decimalEnclosedCircle": []rune("①②③④⑤⑥⑦⑧⑨⑩⑪⑫⑬⑭⑮⑯⑰⑱⑲⑳"),
}

// FormatNumeral returns a number in a format of Word (ST_NumberFormat). Unknown formats are decimal.
func FormatNumeral(n int, format string) string {
	const mostRepeats = 30 // of a letter; the length grows with the number
	switch format {
	case "none", "bullet":
		return ""
	case "decimalZero":
		return fmt.Sprintf("%02d", n)
	case "001", "0001", "00001":
		return fmt.Sprintf("%0*d", len(format), n)
	case "lowerRoman":
		return ListNumber(n, "i")
	case "upperRoman":
		return ListNumber(n, "I")
	case "numberInDash":
		return fmt.Sprintf("- %d -", n)
	case "decimalEnclosedParen":
		return fmt.Sprintf("(%d)", n)
	case "decimalEnclosedFullstop":
		return fmt.Sprintf("%d.", n)
	case "ordinal":
		return strconv.Itoa(n) + ordinalEnding(n)
	case "cardinalText", "ordinalText":
		text := englishNumeral(n, format == "ordinalText")
		return strings.ToUpper(text[:1]) + text[1:]
	case "chineseCounting", "chineseCountingThousand", "japaneseCounting", "taiwaneseCounting",
		"taiwaneseCountingThousand":
		return chineseNumeral(n)
	case "aiueo", "iroha":
		format += "FullWidth"
	case "decimalEnclosedCircleChinese":
		format = "decimalEnclosedCircle"
	}
	letters := alphabets[format]
	largest := mostRepeats * len(letters)  // 0 for an unknown format
	if format == "decimalEnclosedCircle" { // these are numbers, so ①① can't follow ⑳
		largest = len(letters)
	}
	if n < 1 || n > largest {
		return strconv.Itoa(n)
	}
	return strings.Repeat(string(letters[(n-1)%len(letters)]), (n-1)/len(letters)+1)
}

func ordinalEnding(n int) string {
	isTeen := n/10%10 == 1 // 11th, 12th and 13th
	if last := n % 10; last >= 1 && last <= 3 && !isTeen {
		return []string{"st", "nd", "rd"}[last-1]
	}
	return "th"
}

var (
	englishNumbers = strings.Fields(`zero one two three four five six seven eight nine ten eleven twelve thirteen
		fourteen fifteen sixteen seventeen eighteen nineteen twenty thirty forty fifty sixty seventy eighty ninety`)
	irregularOrdinals = map[int]string{
		1: "first", 2: "second", 3: "third", 5: "fifth", 8: "eighth", 9: "ninth", 12: "twelfth",
	}
)

// englishNumeral returns a number below 100 in words, and any other in digits.
func englishNumeral(n int, ordinal bool) string {
	switch {
	case n < 0 || n > 99:
		return strconv.Itoa(n)
	case n > 20 && n%10 > 0:
		return englishNumeral(n-n%10, false) + "-" + englishNumeral(n%10, ordinal)
	case ordinal && irregularOrdinals[n] != "":
		return irregularOrdinals[n]
	}
	word := englishNumbers[min(n, 20)+max(n/10-2, 0)] // after twenty, the list has only the tens
	if ordinal {
		return strings.Replace(word, "ty", "tie", 1) + "th"
	}
	return word
}

// chineseNumeral returns a number below 100 in Chinese characters, and any other in digits.
func chineseNumeral(n int) string {
	if n < 1 || n > 99 {
		return strconv.Itoa(n)
	}
	digits := []string{"", "一", "二", "三", "四", "五", "六", "七", "八", "九"}
	switch tens := n / 10; tens {
	case 0:
		return digits[n]
	case 1:
		return "十" + digits[n%10]
	default:
		return digits[tens] + "十" + digits[n%10]
	}
}
