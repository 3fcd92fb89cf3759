package peers

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"reflect"
	"strings"
	"testing"
)

// hexOf returns a frame of version 1 in hexadecimal. what is its kind.
func hexOf(what, length, body string) string {
	return text("snpd") + "01" + what + length + body
}

func text(s string) string { return hex.EncodeToString([]byte(s)) }

func TestBytesOfAHello(t *testing.T) {
	h := hello{Kind: kindRequest, Group: "g", Cluster: "c1", From: "n1", To: "n22", Lineage: []string{"c1", "c0"}}
	golden := hexOf("02", "0013",
		"01"+text("g")+"02"+text("c1")+"02"+text("n1")+"03"+text("n22")+"02"+"02"+text("c1")+"02"+text("c0"))
	b, err := h.encode()
	if err != nil || hex.EncodeToString(b) != golden {
		t.Fatalf("frame is %x (%v)\nwant     %s", b, err, golden)
	}
	// What follows the frame is for Raft.
	r := bytes.NewReader(append(b, "rest"...))
	got, err := readHello(r)
	if err != nil || !reflect.DeepEqual(got, h) {
		t.Fatalf("read %+v, %v; want %+v", got, err, h)
	}
	if rest, _ := io.ReadAll(r); string(rest) != "rest" {
		t.Errorf("%q is left after the frame", rest)
	}
}

func TestBytesOfAnAnswer(t *testing.T) {
	a := answer{Code: refuseCluster, Cluster: "c1", Node: "n1", Text: "no"}
	golden := hexOf("02", "000b",
		"02"+text("c1")+"02"+text("n1")+"00"+"0002"+text("no"))
	b, err := a.encode()
	if err != nil || hex.EncodeToString(b) != golden {
		t.Fatalf("frame is %x (%v)\nwant     %s", b, err, golden)
	}
	if got, err := readAnswer(bytes.NewReader(b)); err != nil || !reflect.DeepEqual(got, a) {
		t.Fatalf("read %+v, %v; want %+v", got, err, a)
	}
}

func TestInvalidHellosAreRefused(t *testing.T) {
	for name, c := range map[string]struct{ frame, want string }{
		"HTTP":                          {hex.EncodeToString([]byte("GET / HTTP/1.1\r\n")), "is this the Raft port"},
		"a TLS client hello":            {"1603010200010001fc03", "both sides use TLS or neither"},
		"the next version":              {hex.EncodeToString([]byte("snpd")) + "02" + "01" + "0000", "speaks version 2"},
		"a body longer than the limit":  {hexOf("01", "ffff", ""), "body of 65535 bytes, at most"},
		"a body that ends early":        {hexOf("01", "0005", "0161"), "unexpected EOF"},
		"a header that ends early":      {hex.EncodeToString([]byte("snpd")), "unexpected EOF"},
		"nothing at all":                {"", "EOF"},
		"no fields":                     {hexOf("01", "0000", ""), "longer than the frame"},
		"a field longer than the frame": {hexOf("01", "0002", "0561"), "longer than the frame"},
		"bytes after the last field":    {hexOf("01", "0007", "000001610000"+"aa"), "1 bytes after the last field"},
		"no lineage":                    {hexOf("01", "0005", "0000016100"), "no lineage"},
		"a lineage that is too long":    {hexOf("01", "0006", "0000016100"+"11"), "more than 16"},
		"no name":                       {hexOf("01", "0005", "0000000000"), "no name"},
		"a name with a newline":         {hexOf("01", "0005", "0000010a00"), "can't be printed"},
		"a name that is no UTF-8":       {hexOf("01", "0005", "000001ff00"), "can't be printed"},
	} {
		raw, err := hex.DecodeString(c.frame)
		must(t, err)
		if _, err := readHello(bytes.NewReader(raw)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: error is %v; want %q in it", name, err, c.want)
		}
	}
}

func TestInvalidNamesAreNotSent(t *testing.T) {
	for _, name := range []string{strings.Repeat("x", maxNameBytes+1), "a\x00b", "\xff"} {
		if _, err := (hello{Kind: kindRaft, From: name}).encode(); !errors.Is(err, errBadHandshake) {
			t.Errorf("name %.20q: error is %v", name, err)
		}
	}
}

func TestLongTextIsCutAtARune(t *testing.T) {
	b, err := answer{Code: refuseNode, Node: "n1", Text: "a\nb\x00" + strings.Repeat("é", maxTextBytes)}.encode()
	must(t, err)
	a, err := readAnswer(bytes.NewReader(b))
	if err != nil || len(a.Text) > maxTextBytes || !strings.HasPrefix(a.Text, "a b é") ||
		strings.ContainsRune(a.Text, '�') {
		t.Fatalf("text of %d bytes begins %.10q: %v", len(a.Text), a.Text, err)
	}
}

func FuzzReadHello(f *testing.F) {
	b, _ := hello{Kind: kindRaft, Group: "g", Cluster: "c", From: "n1", To: "n2", Lineage: []string{"c", "b"}}.encode()
	f.Add(b)
	f.Add([]byte("snpd\x01\x01\xff\xff"))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		h, err := readHello(r)
		if err != nil {
			return
		}
		again, err := h.encode()
		if err != nil || !bytes.Equal(again, b[:len(b)-r.Len()]) {
			t.Fatalf("%x is decoded to %+v, which is encoded as %x (%v)", b, h, again, err)
		}
	})
}

func FuzzReadAnswer(f *testing.F) {
	b, _ := answer{Code: refuseNode, Cluster: "c", Node: "n1", Text: "text"}.encode()
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := readAnswer(bytes.NewReader(b))
		if err != nil {
			return
		}
		if checkName(a.Node) != nil || checkName(a.Cluster) != nil || cleanText(a.Text) != a.Text {
			t.Fatalf("%x is decoded to %+v, which can't be logged safely", b, a)
		}
	})
}
