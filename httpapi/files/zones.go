package files

import (
	"cmp"
	"net/mail"
	"regexp"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// zoneOffsets has the zones of RFC 5322, 4.3, and other abbreviations that have only one meaning, unlike BST and IST.
var zoneOffsets = map[string]string{
	"": "+0000", "Z": "+0000", "UT": "+0000", "UTC": "+0000", "GMT": "+0000",
	"EST": "-0500", "EDT": "-0400", "CST": "-0600", "CDT": "-0500", "MST": "-0700", "MDT": "-0600",
	"PST": "-0800", "PDT": "-0700", "AKST": "-0900", "AKDT": "-0800", "HST": "-1000", "BRT": "-0300", "BRST": "-0200",
	"WET": "+0000", "WEST": "+0100", "CET": "+0100", "CEST": "+0200", "MET": "+0100", "MEST": "+0200",
	"MEZ": "+0100", "MESZ": "+0200", "EET": "+0200", "EEST": "+0300", "MSK": "+0300", "MSD": "+0400",
	"WAT": "+0100", "SAST": "+0200", "EAT": "+0300", "PKT": "+0500", "WIB": "+0700", "HKT": "+0800", "SGT": "+0800",
	"JST": "+0900", "KST": "+0900", "AWST": "+0800", "ACST": "+0930", "ACDT": "+1030", "AEST": "+1000", "AEDT": "+1100",
	"NZST": "+1200", "NZDT": "+1300",
}

var (
	// timeAndZone divides a text after its time of day.
	timeAndZone = regexp.MustCompile(`^(.*?\d:\d\d(?::\d\d)?)(.*)$`)
	// numericZone matches +0200, GMT+2, UTC-03:30 and IST +0530. In CET+1, the number may count from CET.
	numericZone = regexp.MustCompile(`^(?:GMT|UTC?|[A-Z]+ )?([-+])(\d\d?):?(\d\d)?(?:[ (]|$)`)
	// Moscow was an hour further ahead between these days.
	moscowAhead = [2]time.Time{
		time.Date(2011, 3, 27, 0, 0, 0, 0, time.UTC), time.Date(2014, 10, 26, 0, 0, 0, 0, time.UTC),
	}
)

// parseMailTime reads a time in the form of a mail's Date. It returns the zero time if the zone is ambiguous or
// unknown. It replaces a zone's name with its offset, because net/mail treats all names but the local zone's as UTC.
func parseMailTime(text string) time.Time {
	parts := timeAndZone.FindStringSubmatch(markup.OneLine(text))
	if parts == nil {
		return time.Time{}
	}
	zone := strings.ToUpper(strings.TrimSpace(parts[2]))
	name, comment, _ := strings.Cut(zone, "(")
	name = cmp.Or(strings.TrimSpace(name), strings.TrimSuffix(comment, ")"))
	offset := zoneOffsets[name]
	if n := numericZone.FindStringSubmatch(zone); n != nil {
		offset = n[1] + strings.Repeat("0", 2-len(n[2])) + n[2] + cmp.Or(n[3], "00")
	}
	at, err := mail.ParseDate(parts[1] + " " + offset)
	if err != nil {
		return time.Time{}
	}
	if name == "MSK" && at.After(moscowAhead[0]) && at.Before(moscowAhead[1]) {
		return at.Add(-time.Hour)
	}
	return at
}
