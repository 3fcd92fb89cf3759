package backups

import (
	"cmp"
	"testing"
)

func TestRedact(t *testing.T) {
	for store, want := range map[string]string{
		"file:///mnt/my backups":                                   "",
		"s3://b/f?region=eu&endpoint=https://host:9000&kmskeyid=k": "",
		"s3://b/f?endpoint=https://me:hunter2@host&region=eu":      "s3://b/f?endpoint=xxxxx&region=eu",
		"s3://b?secretAccessKey=hunter2":                           "s3://b?secretAccessKey=xxxxx",
		"s3://me:hunter2@b":                                        "s3://xxxxx@b",
		"azblob://c?sig=hunter2&account_key=hunter2":               "azblob://c?account_key=xxxxx&sig=xxxxx",
	} {
		if got := Redact(store); got != cmp.Or(want, store) {
			t.Errorf("%s: got %s", store, got)
		}
	}
}
