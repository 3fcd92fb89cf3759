package storage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// In each chat, the other's turn matches the question better than the answer does, and nobody asks or exclaims.
func TestTheNamedSpeakerComesFirstInOtherLanguages(t *testing.T) {
	for _, test := range []struct{ chat, question, speaker string }{
		{"Jonas: Am liebsten esse ich Pizza, Lena.|Lena: Ich esse am liebsten Fisch, das weißt du doch schon lange.|" +
			"Jonas: Gut.|Lena: Bis dann.", "Was isst Lena am liebsten?", "Lena"},
		{"王伟：我最喜欢吃火锅。|李娜：我喜欢吃饺子。|王伟：好。|李娜：再见。", "李娜最喜欢吃什么？", "李娜"},
		{"田中：一番好きな食べ物は寿司です。|佐藤：好きな物は麺です。|田中：はい。|佐藤：では。", "佐藤さんの一番好きな食べ物は？", "佐藤"},
		{"민수: 내가 제일 좋아하는 음식은 김치야.|지영: 내가 좋아하는 건 국수야.|민수: 그래.|지영: 응.", "지영이 제일 좋아하는 음식은?", "지영"},
	} {
		// The chat is in the second passage of its document, and no label is prominent.
		texts := append(slices.Repeat([]string{"-"}, 20), strings.Split(test.chat, "|")...)
		db := storeMemories(t, snippet.Cosine, 1, append(unrelatedFacts(20),
			chat("chat", 0, make([]float64, len(texts)), texts...))...)
		q := snippet.Search{Text: test.question, Mode: snippet.ByText, Understand: true}
		if _, got := recall(t, db, q); got[0] != "chat#21" {
			t.Errorf("%q finds %v, want the first turn of %s", test.question, got, test.speaker)
		}
	}
}

func TestTurnsThatAreDocumentsAreDemotedInOtherLanguages(t *testing.T) {
	var docs []memory
	for i, text := range []string{
		"王伟：我最喜欢吃火锅", "李娜：我喜欢吃饺子", "王伟：走吗？", "李娜：好", "王伟：太好了！", "李娜：去哪？", "口味：最喜欢吃什么都行",
	} {
		docs = append(docs, fact(fmt.Sprint(i), 0, text, 0))
	}
	q := snippet.Search{Text: "李娜最喜欢吃什么？", Mode: snippet.ByText, Understand: true}
	_, got := recall(t, storeMemories(t, snippet.Cosine, 1, docs...), q)
	if !slices.Equal(got[:2], []string{"6", "1"}) && !slices.Equal(got[:2], []string{"1", "6"}) {
		t.Errorf("got %v, want the note and the speaker's turn first", got)
	}
}
