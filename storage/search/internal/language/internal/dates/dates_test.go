package dates

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"
)

// period returns the period that a query names if it is asked on 10 June 2026: the first day, and the day after the
// last.
func period(query string) string {
	list := When(query)
	if len(list) == 0 {
		return ""
	}
	from, to := Span(list, time.Date(2026, time.June, 10, 12, 0, 0, 0, time.UTC))
	return from.Format(time.DateOnly) + " " + to.Format(time.DateOnly)
}

func TestWhen(t *testing.T) {
	for query, want := range map[string]string{
		"What happened on 8 May, 2023?":        "2023-05-08 2023-05-09",
		"the week before May 8th 2023":         "2023-05-08 2023-05-09",
		"on the 8th of may":                    "2026-05-08 2026-05-09",
		"log of 2023-05-08T10:00:00Z":          "2023-05-08 2023-05-09",
		"trips, Dec. 2023":                     "2023-12-01 2024-01-01",
		"in 2023-12":                           "2023-12-01 2024-01-01",
		"What did she do in June?":             "2026-06-01 2026-07-01",
		"What did she do in mid-July?":         "2025-07-01 2025-08-01",
		"on February 29":                       "2024-02-29 2024-03-01",
		"during 2023":                          "2023-01-01 2024-01-01",
		"between November and February 2024":   "2023-11-01 2024-03-01",
		"in 2021 or 2019":                      "2019-01-01 2022-01-01",
		"What is planned for 14 June 2026?":    "",
		"the budget for 2024":                  "",
		"What has changed since May 2023?":     "",
		"before 2020":                          "",
		"port 2024, error 1999, in 3000 years": "",
		"May 5 people march 3 miles?":          "",
		"What this may break":                  "",
		"What did she do this May?":            "2026-05-01 2026-06-01",
		"Where does April live?":               "",
		"on 31 April 2023":                     "",
		"on 29 February 2023":                  "",
		"on 05/08/2023":                        "",
		"":                                     "",
	} {
		if got := period(query); got != want {
			t.Errorf("%q is %q, want %q", query, got, want)
		}
	}
}

func TestWhenInOtherLanguages(t *testing.T) {
	expectPeriods(t, map[string][]string{
		"2023-03-05 2023-03-06": {
			"Was war am 5. März 2023?", "am 5. Marz 2023", "am 5. Ma\u0308rz 2023", "le 5 mars 2023 ?",
			"¿Qué pasó el 5 de marzo de 2023?", "el 5 de Marzo del 2023", "em 5 de março de 2023", "il 5 mar 2023",
			"Что было 5 марта 2023 года?", "5-го марта 2023г.", "5 marca 2023 r.", "5. března 2023", "2023. március 5-én",
			"5 Mart 2023'te", "5. maaliskuuta 2023", "ماذا حدث في ٥ مارس ٢٠٢٣؟", "5 آذار 2023", "5 במרץ 2023",
			"5 मार्च 2023 को", "ngày 5 tháng 3 năm 2023", "5 Μαρτίου 2023", "5 de març del 2023", "5 Mac 2023",
			"2023年3月5日的预算", "我在二〇二三年三月五号做了什么", "２０２３年３月５日に", "2023 年 03 月 05 日",
			"2023년 3월 5일에", "在2023-03-05的会议", "What was due on 5. März 2023?", "things to do on 2023-03-05",
		},
		"2026-03-01 2026-03-02": {"le 1er mars", "el 1º de marzo", "am 1. März", "op 1 maart", "3月1日", "1 марта"},
		"2026-03-01 2026-04-01": {
			"Was war im März?", "Ende März", "en mars", "au mois de mars", "en marzo", "a marzo", "em março", "в марте",
			"w marcu", "v březnu", "у березні", "في مارس", "我三月去了哪里？", "3月に何をした？", "3월에", "in maart",
			"Wie hoch war das IT-Budget im März?", "Que dit la WHO en mars ?",
		},
		"2025-10-01 2025-11-01": {
			"Budget Oktober 2025", "octubre de 2025", "Octubre de 2025", "en Octobre 2025", "Okt. 2025", "2025年10月",
			"в октябре 2025 года", "lokakuussa 2025", "十月份",
		},
		"2026-04-01 2026-05-01": {"im April", "en avril", "le mois d'avril", "Was plante Mai im April?"},
		"2026-05-01 2026-06-01": {"im Mai", "en mayo", "в мае", "w maju"},
		"2025-12-25 2025-12-26": {"十二月二十五日", "am 25. Dez.", "le 25 decembre"},
		"2023-11-03 2023-11-04": {"3 listopada 2023"},  // Polish
		"2023-10-03 2023-10-04": {"3. listopada 2023"}, // Croatian
		"2023-01-01 2024-01-01": {"im Jahr 2023", "en 2023", "в 2023 году", "2023年"},
		"2026-03-01 2026-06-01": {
			"zwischen März und Mai", "von März bis Mai", "de mars à mai", "entre marzo y mayo", "с марта по май",
			"3月到5月", "3月から5月まで", "3월부터 5월까지",
		},
		"": {
			// Names and ordinary words.
			"Welches Budget plant Mai?", "Wer ist in Mai verliebt?", "Was kam von Mai und August?", "Hat Mai 3 Kinder?",
			"Où habite Avril ?", "Qui croit en Avril ?", "¿Qué le dije a Julio?", "¿Tiene Abril 2 hijos?", "Non vado mai",
			"Что я думаю о Марте?", "Co lubi Maja?", "Mars 2020 rover", "What did the mars 2020 rover find?",
			"ham and mayo", "Mayo 2024 report", "top 3 set", "3 out of 5", "un viaje por el mar", "Mac 2019 battery",
			"iPhone 15 Pro 2023", "iphone 15 pro 2023", "3 may help", "any 2023 reports", "五月天的演唱会",
			"五月さんの趣味", "统一月度报告", "3个月", "3ヶ月", "三日月", "工作了3年", "令和5年3月",
			"万一月底没钱", "上一月的预算", "3/5 月曜日の会議", "3/5 월요일 회의", "Gdzie mieszka Marta?", "Wo wohnt August?",
			// Ambiguous or impossible.
			"am 03/04", "le 03/04/2023", "am 03.04.2023", "listopad 2023", "am 31. April 2023", "2月30日", "13月",
			// The date is the query's topic, or an open-ended bound such as "since April".
			"Was ist für den 5. März 2023 geplant?", "seit April 2023", "depuis mars 2023", "jusqu'au 5 mars",
			"desde el 5 de marzo", "до 5 марта", "vor Mai 2023", "2023年3月以来", "3月5日まで", "截至3月", "3月之前",
		},
	})
}

// expectPeriods checks the periods of queries, which are listed by the period that they should have.
func expectPeriods(t *testing.T, queriesByPeriod map[string][]string) {
	t.Helper()
	for want, queries := range queriesByPeriod {
		for _, query := range queries {
			if got := period(query); got != want {
				t.Errorf("%q is %q, want %q", query, got, want)
			}
		}
	}
}

func TestADateInARelativeYearIsNotGuessed(t *testing.T) {
	expectPeriods(t, map[string][]string{
		"": {
			"What happened in March last year?", "Last year, what did Ana do on 5 March?", "in March of next year",
			"in March two years ago", "in March of the previous year", "between March and May last year",
			"in March a year earlier", "in March of that year", "at last year's party in March",
			"il y a un an en mars", "acum un an în martie",
			"in March this year or last year", "Was war im März letzten Jahres?", "letztes Jahr am 5. März",
			"im März des Vorjahres", "vor zwei Jahren im März", "en mars de l’année dernière", "en mars l'an dernier",
			"en marzo del año pasado", "a marzo dell'anno scorso", "em março do ano passado", "vorig jaar in maart",
			"в марте прошлого года", "w marcu zeszłego roku", "i mars i fjor", "i mars förra året", "geçen yıl 5 Mart",
			"5 Μαρτίου πέρσι", "去年3月发生了什么？", "前年三月五号", "两年前的3月", "昨年の3月に", "来年3月", "작년 3월에",
			"지난해 3월 5일",
		},
		"2026-03-01 2026-04-01": {
			"in March this year", "im März dieses Jahres", "en mars cette année", "en marzo de este año", "i mars i år",
			"в марте этого года", "今年3月", "올해 3월에", "3月的年会", "Wer fuhr im März ans Meer?", "Vad är nytt i mars?",
			"What did the 5-year-old do in March?", "Who turned 30 years old in March?",
			"What did Ana buy for the school year in March?", "Who left in March after ten years?",
		},
		"2026-01-01 2026-01-02": {"What did Ben cook for New Year on 1 January?"},
		"2025-08-03 2025-08-04": {"Was an invoice sent on 3 August?"},
		"2026-05-03 2026-05-04": {"Wer fuhr am 3. Mai ans Meer?", "Was hat Anna am 3. Mai gesagt?"},
		"2023-03-01 2023-04-01": {"What did she say of last year in March 2023?"},
		"2023-03-01 2023-06-01": {"с марта по май 2023 года"},
	})
}

// These are the languages that the manual promises.
func TestADayInEachLanguage(t *testing.T) {
	for language, layout := range map[string]string{
		"Arabic":     "في 17 مارس %s",
		"Catalan":    "el 17 de març del %s",
		"Chinese":    "%s年3月17号",
		"Croatian":   "17. ožujka %s.",
		"Czech":      "17. března %s",
		"Dutch":      "op 17 maart %s",
		"English":    "on March 17, %s",
		"Finnish":    "17. maaliskuuta %s",
		"French":     "le 17 mars %s",
		"German":     "am 17. März %s",
		"Greek":      "17 Μαρτίου %s",
		"Hebrew":     "17 במרץ %s",
		"Hindi":      "17 मार्च %s को",
		"Hungarian":  "%s. március 17-én",
		"Italian":    "il 17 marzo %s",
		"Japanese":   "%s年3月17日に",
		"Korean":     "%s년 3월 17일에",
		"Malay":      "17 Mac %s",
		"Polish":     "17 marca %s r.",
		"Portuguese": "em 17 de março de %s",
		"Russian":    "17 марта %s года",
		"Spanish":    "el 17 de marzo de %s",
		"Swedish":    "den 17 mars %s",
		"Turkish":    "17 Mart %s'te",
		"Ukrainian":  "17 березня %s року",
		"Vietnamese": "ngày 17 tháng 3 năm %s",
	} {
		for year, want := range map[string]string{"2023": "2023-03-17 2023-03-18", "2566": "", "1850": "", "23": ""} {
			query := strings.Replace(layout, "%s", year, 1)
			if got := period(query); got != want {
				t.Errorf("%s: %q is %q, want %q", language, query, got, want)
			}
		}
	}
}

func TestADateWithAnUnreadableYearIsNoDate(t *testing.T) {
	expectPeriods(t, map[string][]string{
		"": {
			// Eras.
			"ซื้ออะไร 17 มีนาคม 2566", "17 มีนาคม ค.ศ. 2023", "17 มีนาคม พ.ศ.2566 ซื้ออะไร",
			"17 มีนาคม พุทธศักราช 2566",
			"พ.ศ. 2566 วันที่ 17 มีนาคม", "17 มี.ค. 66", "17 มีนาคม พ.ศ. 66", "17 مارس 1444هـ", "on 15 March 44 BC",
			"on March 15, 44 BC", "on 17 March AD 1066", "on 17 March, A.D. 461", "on 17 March 4 BC", "令和元年3月5日",
			"令和5年の3月", "癸卯年3月", "令和5年3月から5月まで", "3月5日 2566",
			// Other digits.
			"๑๗ มีนาคม ๒๕๖๖", "۱۷ مارس ۱۴۰۱", "17 במרץ תשפ״ג", "17 ማርች ፳፻፲፭", "il 17 marzo MMXXIII",
			// Short years, and those out of range.
			"on 17 March '23", "on March 17, ’23 in Rome", "in March '23", "in March of '99", "im März 23",
			"Was hat Ana am 17. März 23 gekauft?", "17 марта 23г.", "in March 1850", "on 25 December 800",
			"on 17 March 20233", "in March 2022/23", "on 17 March (1850)",
			// The year stands where the parser doesn't expect it.
			"on 17 March in 1850", "on 17 March of the year 2023", "In 1850, who came on 17 March?", "2023, 17 April",
			"2023 yılında 17 Mart", "2023 में 17 मार्च", "3月17日, 2023",
			// Ranges.
			"between March and May 1850", "on March 3–5, 1850", "vom 3. bis 5. März 1850",
		},
		"2023-01-01 2024-01-01": {"In 2023, who came on 17 March?", "on 17 March in 2023", "2023年的3月17日"},
		"2023-05-01 2023-06-01": {"in March 1850 or May 2023"},
		"2025-12-01 2026-03-01": {"from December 2025 to February", "2025年12月到2月"},
		"2026-03-17 2026-03-18": {
			// These numbers aren't years.
			"on 17 March at 1400", "on 17 March 10:30", "on 17 March 10 am", "on 17 March 10am", "le 17 mars 14h",
			"am 17. März 14 Uhr", "am 17. März 14.30", "Wer hat am 17. März 300 Euro bezahlt?",
			"On March 17, 20 people came",
			"Who paid invoice 4711 on 17 March?", "on 17 March for 2500 euros", "on 17 March in room 1204",
			"on 17 March $2500", "on 17 March 12,500 came", "Who spoke of the 2024 budget on 17 March?",
			"on 17 March in 20 minutes", "Rechnung 4711, 17. März", "3月17日10点", "今年的3月17日", "17 มีนาคม",
			"17 มีนาคม ซื้อ 20 เล่ม",
		},
		"2026-03-17 2026-04-21": {"on 17 March, 20 April"},
	})
}

func TestAQuantityAfterADateIsNoYear(t *testing.T) {
	expectPeriods(t, map[string][]string{
		"2026-03-05 2026-03-06": {
			"Wer hat am 5. März 2500 Euro bezahlt?", "am 5. März 25 €", "am 5. März 50 EUR", "am 5. März 10 km weit",
			"on March 5 20 people came", "on March 5, 2500 people came", "on March 5 (20 people)",
			"On March 5, 20% were late", "on March 5, 2500.50 was paid", "on March 5 in 1500 words",
			"3月5日に2500円", "3月5日花了2500元", "3월 5일 25000원",
			"On March 5, 1500 people came", "on March 5 (1200 people)", "on March 5, 1200 dollars",
			// Numbers that don't stand where a year would.
			"Who paid invoice 4711 on March 5?", "What caused the 500 errors on March 5?", "Did I spend $40 on March 5?",
			"on March 5 at 10 am", "am 5. März um 14 Uhr", "on March 5 in room 1204", "le 5 mars à 14 heures",
			// Times of day.
			"on March 5, 14 UTC", "on March 5, 1430 hrs", "on March 5 10-11 am", "le 5 mars 14 heures",
			"op 5 maart 14 uur", "on March 5, 1030 am", "on March 5 930 pm", "on March 5, 1215p.m.",
			"el 5 de marzo 1030 pm", "on March 5, 1430 pm", "on March 5, 1430 hours",
			// Numbers that belong to what follows.
			"on March 5, 3 VPN outages", "on March 5, PR 1234 was merged", "on March 5 the 2024 budget passed",
			"It broke on March 5. 500 errors followed", "It broke on 5 March. 2500 left",
		},
		"": {
			"Who on March 5, 1850 was there?", "On March 5, 1850 James came", "What was on 5 Mar. 1850?",
			"Who saw the March 5, 1770 riots?", "on 17 March 1445 H",
			"Was geschah am 5. März 1850 am Rhein?", "Wer war im März 1848 am Hof?", "Wer war am 5. März 1230 am Hof?",
			"Which letter of March 5, 1850 mentions Ana?", "What happened on March 5, 1770 across Boston?",
			"In March 1848 revolutions began where?", "In March of 1848 revolutions began where?",
			"On March 5, 1500 users left", // 1500 is a count, but can't be told from the years above
			"Was hat am 5. März 1850 Goethe getan?", "am 5. März 1850 hörte er", "3月5日 2566年",
		},
	})
}

// The text has 10,000 dates. Searching the whole text for each date's year would take hours.
func TestOnlyTheYearBesideADateInATextCounts(t *testing.T) {
	day := []Date{{2026, time.March, 5}}
	text := strings.Repeat("令和5年の3月5日に会議。", 10_000)
	if AnyIn(text, day) {
		t.Error("a date of another era counts")
	}
	if !AnyIn(text+"次は3月5日。", day) {
		t.Error("the date without a year doesn't count")
	}
}

func TestATextWithAnUnreadableYearNamesOnlyADateWithoutAYear(t *testing.T) {
	for _, text := range []string{"born on 8 May 1850", "8 พฤษภาคม 2566", "on May 8, '23"} {
		if AnyIn(text, []Date{{2026, time.May, 8}}) {
			t.Errorf("%q names 8 May 2026", text)
		}
		if !AnyIn(text, []Date{{0, time.May, 8}}) {
			t.Errorf("%q doesn't name 8 May", text)
		}
	}
	for _, text := range []string{"on May 8-9", "on 7–8 May"} {
		if !AnyIn(text, []Date{{2026, time.May, 8}}) {
			t.Errorf("the other day in %q is taken for a year", text)
		}
	}
}

func TestDatesInDigits(t *testing.T) {
	expectPeriods(t, map[string][]string{
		"2023-03-13 2023-03-14": {
			"Was war am 13.03.2023?", "am 13.3.2023.", "13. 3. 2023", "le 13/03/2023", "What was on 3/13/2023?",
			"op 13-03-2023", "2023/03/13", "2023/3/13的会议", "2023.03.13", "2023. 3. 13.",
		},
		"2023-03-03 2023-03-04": {"am 3.3.2023", "on 03/03/2023"},
		"2023-03-04 2023-03-05": {"2023/03/04"},
		"": {
			"03/04", "13/03", "13.03.23", "03/04/2023", "03.04.2023", "31.04.2023", "13/13/2023", "13.03/2023",
			"seit dem 13.03.2023", "seit 2023-03-13", "since 3/13/2023", "v13.3.2023", "10.15.2019", "1.13.3.2023",
			"13.3.2023.1", "IntelliJ 2023.1.2", "0/13/2023",
		},
	})
}

func TestRangesOfDays(t *testing.T) {
	expectPeriods(t, map[string][]string{
		"2026-03-03 2026-03-06": {
			"Was war vom 3. bis 5. März?", "vom 3. bis zum 5. März", "zwischen dem 3. und dem 5. März", "3.–5. März",
			"3.-5. März", "am 3. und 5. März", "du 3 au 5 mars", "entre le 3 et le 5 mars", "del 3 al 5 de marzo",
			"dal 3 al 5 marzo", "с 3 по 5 марта", "od 3 do 5 marca", "from 3 to 5 March", "between 3 and 5 March",
			"from the 3rd to the 5th of March", "from 3 until 5 March", "from March 3 to 5", "on March 3-5",
			"on 3-5 March", "3月3日到5日", "3月3日から5日まで", "3월 3일부터 5일까지",
		},
		"2023-03-13 2023-03-16": {"vom 13. bis 15.03.2023", "March 13–15, 2023", "13-15 March 2023", "2023年3月13日至15日"},
		"2026-03-03 2026-05-06": {"from March 3 to 5 May", "vom 3. März bis 5. Mai"},
		"2026-03-03 2026-03-04": {"Who came on March 3 and 5 days later?"},
		"2026-03-05 2026-03-06": {"Who moved room 3 to 5 March?"},
		"":                      {"für den 3. bis 5. März", "Zimmer 3 bis 5. März", "vom 28. bis 3. März"},
	})
}

// This fails if a new release of CLDR has a form that readLanguages doesn't expect.
func TestEveryLanguageHasTwelveMonths(t *testing.T) {
	months := map[*language]map[time.Month]bool{}
	for _, names := range languages().names {
		for _, name := range names {
			if months[name.language] == nil {
				months[name.language] = map[time.Month]bool{}
			}
			months[name.language][name.month] = true
		}
	}
	if len(months) < 90 {
		t.Errorf("only %d languages", len(months))
	}
	for l, found := range months {
		// Eleven months are enough, because the table omits May in languages that spell it as English does.
		if len(found) < 11 || found[13] || len(l.order) != len("dMy") {
			t.Errorf("%+v has the months %v", l, found)
		}
	}
}

func FuzzWhen(f *testing.F) {
	f.Add("seit dem 3. März 2023, 十二月三十一日から\xff2024年 tháng 3")
	f.Add("vom 3.-15.03.2023, March 3–5, 2023, 去年3月3日到5日")
	f.Add("พ.ศ. 2566 17 มีนาคม ค.ศ. 66, in March '23 BC, 元年3月 10")
	f.Fuzz(func(t *testing.T, query string) {
		AnyIn(query, []Date{{2023, time.March, 0}}) // it must not panic
		if list := When(query); len(list) > 0 {
			if from, to := Span(list, time.Unix(1e9, 0)); !from.Before(to) {
				t.Errorf("%q is from %v to %v", query, from, to)
			}
		}
	})
}

func TestAnyIn(t *testing.T) {
	day, month, year := Date{2026, time.May, 8}, Date{2026, time.May, 0}, Date{Year: 2026}
	for text, want := range map[string][3]bool{
		"The dentist is on 8 May.":     {true, true, false},
		"due 2026-05-08":               {true, true, true},
		"fällig am 2026/5/8":           {true, true, true},
		"Der Termin ist am 18.5.2026.": {false, true, true},
		"We marry in May 2026!":        {false, true, true},
		"See you in May":               {false, true, false},
		"the report of 2026":           {false, false, true},
		"Der Termin ist am 8. Mai.":    {true, true, false},
		"Nos vemos en mayo":            {false, true, false},
		"2026年5月8日看牙医":                 {true, true, true},
		"Mai kommt, y mayo también.":   {},
		"I hope this may help.":        {},
		"It was on May 8, 2025.":       {},
		"You may go, said May, 20260.": {},
	} {
		in := func(d Date) bool { return AnyIn(text, []Date{{Year: 1999}, d}) }
		if got := [3]bool{in(day), in(month), in(year)}; got != want {
			t.Errorf("%q names the day, the month and the year: %v, want %v", text, got, want)
		}
	}
}

func TestTheQuickTestRulesOutNoDate(t *testing.T) {
	words := slices.Concat(slices.Collect(maps.Keys(languages().names)), monthNames)
	words = append(words, "Sept", "mid-May", "2023", "13.03.2023", "三月")
	for _, word := range words {
		for _, s := range []string{word, "in " + word + ": what", "Was war IM " + strings.ToUpper(word) + "?"} {
			if !mayHaveDate(s) && len(split(s).parse()) > 0 {
				t.Errorf("%q has a date, and is ruled out", s)
			}
		}
	}
	if s := "Where does Ben live?"; mayHaveDate(s) {
		t.Errorf("%q isn't ruled out", s)
	}
}
