package markup

import (
	"strings"
	"unicode/utf8"
)

// symbolFonts has the characters that symbol fonts show for the codes from 0x20 on, in rows of 32. U+FFFD stands for an
// unused code. Where Unicode has several boxes, ticks or arrows that look alike, it has the common one.
var symbolFonts = map[string][]rune{
	"symbol": []rune(" !∀#∃%&∋()*+,-./0123456789:;<=>?" +
		"≅ΑΒΧΔΕΦΓΗΙϑΚΛΜΝΟΠΘΡΣΤΥςΩΞΨΖ[∴]⊥_" +
		"‾αβχδεφγηιϕκλµνοπθρστυϖωξψζ{|}~\ufffd" +
		strings.Repeat("\ufffd", 32) +
		"€ϒ′≤⁄∞ƒ♣♦♥♠↔←↑→↓°±″≥×∝∂•÷≠≡≈…⏐⎯↵" +
		"ℵℑℜ℘⊗⊕∅∩∪⊃⊇⊄⊂⊆∈∉∠∇®©™∏√⋅¬∧∨⇔⇐⇑⇒⇓" +
		"◊⟨®©™∑⎛⎜⎝⎡⎢⎣⎧⎨⎩⎪\ufffd⟩∫⌠⎮⌡⎞⎟⎠⎤⎥⎦⎫⎬⎭\ufffd"),
	"wingdings": []rune(" 🖉✂✁👓🕭🕮🕯☎✆✉🖃📪📫📬📭🗀🗁🗎🗏🗐🗄⌛🖮🖰🖲🖳🖴🖫🖬✇✍" +
		"🖎✌🖏👍👎☜☞☝☟🖐☺😐☹💣🕱🏳🏱✈☼🌢❄🕆✞🕈✠✡☪☯🕉☸♈♉" +
		"♊♋♌♍♎♏♐♑♒♓🙰🙵●🔾■☐☐☐☐🞟⧫◆❖⬩☒⮹⌘🏵🏶🙶🙷▯" +
		"🄋➀➁➂➃➄➅➆➇➈➉🄌➊➋➌➍➎➏➐➑➒➓🙢🙠🙡🙣🙞🙜🙝🙟∙•" +
		"⬝○🞆🞈🞊🞋🔿▪☐🟁🟅★🟋🟏🟓🟑⯐⌖⯎⯏⯑✪✰🕐🕑🕒🕓🕔🕕🕖🕗🕘" +
		"🕙🕚🕛⮰⮱⮲⮳⮴⮵⮶⮷🙪🙫🙕🙔🙗🙖🙐🙑🙒🙓⌫⌦⮘➢⮙⮛⮈⮊⮉⮋←" +
		"→↑↓↖↗↙↘←→↑↓↖↗↙↘⇦⇨⇧⇩⇔⇳⬁⬀⬃⬂🢬🢭✗✓☒☑\ufffd"),
	"wingdings 2": []rune(" 🖊🖋🖌🖍✄✀🕾🕽🗅☐🗇🗈🗉🗊🗋🗌🗍📋🗑🗔🖵🖶🖷🖸🖭🖯🖱🖒🖓🖘🖙" +
		"🖚🖛👈👉🖜🖝🖞🖟🖠🖡👆👇🖢🖣🖑✗✓☒☑☒☒⮾⮿🛇⦸🙱🙴🙲🙳‽🙹🙺" +
		"🙻🙦🙤🙥🙧🙚🙘🙙🙛⓪①②③④⑤⑥⑦⑧⑨⑩⓿❶❷❸❹❺❻❼❽❾❿\ufffd" +
		"☉🌕☽☾⸿✝🕇🕜🕝🕞🕟🕠🕡🕢🕣🕤🕥🕦🕧🙨🙩⋅🞄⦁●○🞅🞇🞉⊙⦿🞌" +
		"🞍◾■☐🞑🞒🞓🞔▣🞕🞖🞗🞘⬩⬥◇🞚◈🞛🞜🞝🞞⬪⬧◊🞠◖◗⯊⯋⯀⯁" +
		"⬟⯂⬣⬢⯃⯄🞡🞢🞣🞤🞥🞦🞧🞨🞩🞪🞫🞬🞭🞮🞯🞰🞱🞲🞳🞴🞵🞶🞷🞸🞹🞺" +
		"🞻🞼🞽🞾🞿🟀🟂🟄🟆🟉🟊✶🟌🟎🟐🟒✹🟃🟇✯🟍🟔⯌⯍※⁂"),
	"wingdings 3": []rune(" ⭠⭢⭡⭣⭦⭧⭩⭨⭰⭲⭱⭳⭶⭸⭻⭽⭤⭥⭪⭬⭫⭭⭍⮠⮡⮢⮣⮤⮥⮦⮧" +
		"⮐⮑⮒⮓⮀⮃⭾⭿⮄⮆⮅⮇⮏⮍⮎⮌⭮⭯⎋⌤⌃⌥␣⍽⇪⮸🢠🢡🢢🢣🢤🢥" +
		"🢦🢧🢨🢩🢪🢫🡐🡒🡑🡓🡔🡕🡗🡖🡘🡙▲▼△▽◀▶◁▷◣◢◤◥🞀🞂🞁\ufffd" +
		"🞃⯅⯆⯇⯈⮜⮞⮝⮟🠐🠒🠑🠓🠔🠖🠕🠗🠘🠚🠙🠛🠜🠞🠝🠟🠀🠂🠁🠃🠄🠆🠅" +
		"🠇🠈🠊🠉🠋🠠🠢🠤🠦🠨🠪🠬🢜🢝🢞🢟🠮🠰🠲🠴🠶🠸🠺🠹🠻🢘🢚🢙🢛🠼🠾🠽" +
		"🠿🡀🡂🡁🡃🡄🡆🡅🡇⮨⮩⮪⮫⮬⮭⮮⮯🡠🡢🡡🡣🡤🡥🡧🡦🡰🡲🡱🡳🡴🡵🡷" +
		"🡶🢀🢂🢁🢃🢄🢅🢇🢆🢐🢒🢑🢓🢔🢖🢕🢗"),
	"webdings": []rune(" 🕷🕸🕲🕶🏆🎖🖇🗨🗩🗰🗱🌶🎗🙾🙼🗕🗖🗗⏴⏵⏶⏷⏪⏩⏮⏭⏸⏹⏺🗚🗳" +
		"🛠🏗🏘🏙🏚🏜🏭🏛🏠🏖🏝🛣🔍🏔👁👂🏞🏕🛤🏟🛳🕬🕫🕨🔈🎔🎕🗬🙽🗭🗪🗫" +
		"⮔✔🚲☐🛡📦🛱⬛🚑🛈🛩🛰🟈🕴⬤🛥🚔🗘✗❓🛲🚇🚍⛳⦸⊖🚭🗮⏐🗯🗲\ufffd" +
		"🚹🚺🛉🛊🚼👽🏋⛷🏂🏌🏊🏄🏍🏎🚘🗠🛢💰🏷💳👪🗡🗢🗣✯🖄🖅🖃🖆🖹🖺🖻" +
		"🕵🕰🖽🖾📋🗒🗓🕮📚🗞🗟🗃🗂🖼🎭🎜🎘🎙🎧💿🎞📷🎟🎬📽📹📾📻🎚🎛📺💻" +
		"🖥🖦🖧🕹🎮🕻🕼📟🖁🖀🖨🖩🖿🖪🗜🔒🔓🗝📥📤🕳🌣🌤🌥🌦☁🌨🌧🌩🌪🌬🌫" +
		"🌜🌡🛋🛏🍽🍸🛎🛍Ⓟ♿🛆🖈🎓🗤🗥🗦🗧🛪🐿🐦🐟🐕🐈🙬🙮🙭🙯🗺🌍🌏🌎🕊"),
	// The font of Windows' own controls. Spreadsheets use its tick and its cross.
	"marlett": []rune(strings.Repeat("\ufffd", 'a'-' ') + "✓✓" + strings.Repeat("\ufffd", 'r'-'c') + "✗"),
}

// symbolArea is where Office puts the codes of a symbol font in Unicode's private use area.
const symbolArea = 0xf000

// IsSymbolCode reports whether a character is the code of a symbol font, as Office stores it.
func IsSymbolCode(r rune) bool { return r&^0xff == symbolArea }

// FromSymbolFont returns the characters that a text shows in a font: "m" in Symbol is "µ". Text in other fonts, and
// characters that the font lacks, stay as they are. Boxes become [x] and [ ].
func FromSymbolFont(font, text string) string {
	const longestName = 32
	if len(font) > longestName {
		return text
	}
	table := symbolFonts[strings.TrimSuffix(strings.ToLower(strings.TrimSpace(font)), " mt")] // as in "Symbol MT"
	if table == nil {
		return text
	}
	return PlainBoxes(strings.Map(func(r rune) rune {
		at := int(r) - ' '
		if IsSymbolCode(r) {
			at -= symbolArea
		}
		if at < 0 || at >= len(table) || table[at] == '\ufffd' {
			return r
		}
		return table[at]
	}, text))
}

// InFonts returns what a run of Office shows. It may have a second font for the codes in the private use area. A code
// that neither font has becomes U+FFFD: a reader must be able to see that something is missing in "5 �g".
func InFonts(font, symbolFont, text string) string {
	var out strings.Builder
	for {
		at := strings.IndexFunc(text, IsSymbolCode)
		if at < 0 {
			return out.String() + FromSymbolFont(font, text)
		}
		end := at + utf8.RuneLen(symbolArea)
		code := text[at:end]
		shown := FromSymbolFont(symbolFont, code)
		if shown == code {
			shown = FromSymbolFont(font, code)
		}
		if shown == code {
			shown = string(utf8.RuneError)
		}
		out.WriteString(FromSymbolFont(font, text[:at]) + shown)
		text = text[end:]
	}
}

var boxes = strings.NewReplacer("☐", CheckBox(false), "☑", CheckBox(true), "☒", CheckBox(true))

// PlainBoxes writes Unicode's ballot boxes as check boxes.
func PlainBoxes(text string) string { return boxes.Replace(text) }

var hyphens = strings.NewReplacer("\u00ad", "", "\u2011", "-")

// Typed returns the characters of a run without soft hyphens, and with plain hyphens and check boxes.
func Typed(text string) string { return PlainBoxes(hyphens.Replace(text)) }
