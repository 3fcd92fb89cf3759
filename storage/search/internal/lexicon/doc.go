// Package lexicon has the operations on single characters and words that packages text and language share.
//
// The terms of text indexes are made with ClassOf, Fold, BaseLetters, WithDigraphs and Words, so a change to these
// needs a new text.Version.
//
//	characters.go  character classes
//	fold.go        normalization and case folding
//	accents.go     accent folding
//	words.go       word boundaries, and the shape of a word
//	edits.go       edit distance
//	stems.go       English stems, with their cache; irregular.txt has the forms that the stemmer misses
//	stopwords.go   the stop words of each language, from stopwords.txt
package lexicon
