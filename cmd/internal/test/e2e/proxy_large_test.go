package e2e

import "testing"

// A document above the proxy's limit is written in parts only if it is new, and a refusal leaves nothing of it.
//
//test:long
func TestLargeDocumentsBehindNginx(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	expect := proxyShell(t, "URL="+startDefaultNginx(t))
	// `book COLLECTION WORD COUNT` imports a text with so many paragraphs, and prints what the collection has then.
	const book = `book() {
  yes "$2$(printf %130s | tr ' ' -)z" | head -$3 | sed G > book.txt
  snipctl --endpoints $URL import $1 book.txt --owner user/a --target 200 || true
  call $1/export?consistency=linearizable > stored
  echo "old $(grep -o old-- stored | wc -l), new $(grep -o new-- stored | wc -l)."
}
`
	expect("snipctl --endpoints $URL collection create a --ids per_owner --quota-bytes 1200KiB")
	expect(book+"book a new 9900", "quota", "old 0, new 0.")
	expect(book+"book a old 7500", "in parts", "old 7500, new 0.")
	expect(book+"book a new 9900", "client_max_body_size", "old 7500, new 0.")

	// This text is continued in a second document, which is small enough for the proxy.
	expect(book+"book b old 10010", "old 10010, new 0.")
	expect(book+"book b new 10010", "client_max_body_size", "old 10010, new 0.")
}
