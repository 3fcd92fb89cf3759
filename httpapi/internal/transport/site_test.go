package transport

import "testing"

func TestOrigins(t *testing.T) {
	for text, want := range map[string]string{
		"https://app.example.com": "https://app.example.com", "HTTP://Localhost:3000/": "http://localhost:3000",
		"http://x:80": "http://x",
		"*":           "", "https://*.example.com": "", "null": "", "app.example.com": "", "https://x/path": "",
		"https://u@x": "", "": "",
	} {
		if got, err := ParseOrigin(text); got != want || (err == nil) != (want != "") {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}
