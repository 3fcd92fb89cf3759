package peers

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/cluster/contract"
)

// The handshake opens every connection. The dialling node sends a hello, the
// other one an answer. All numbers are big-endian; a name is one byte of
// length and then printable UTF-8. The first eight bytes mean the same in all
// versions, so that a node can always tell that the other one speaks another
// version. Nothing may follow the last field.
//
//	hello                                    answer
//	0  4  magic "snpd"                       0  4  magic "snpd"
//	4  1  version, 1                         4  1  version, 1
//	5  1  kind: 1 Raft, 2 requests           5  1  code: 0 welcome, else a refusal
//	6  2  length of the rest                 6  2  length of the rest
//	8     name: group                        8     name: cluster of the node that answers
//	      name: cluster; empty: no member          name: node that answers
//	      name: node that dials                    lineage
//	      name: node wanted; empty: any            text: 2 bytes of length, then the reason
//	      lineage: a count, then names
//
// The answer names cluster and node also when it refuses.
const (
	handshakeMagic   = "snpd"
	handshakeVersion = 1
	// headerBytes is the size of magic, version, kind or code, and length.
	headerBytes = 8
	// maxNameBytes is what one byte of length can say.
	maxNameBytes = 255
	// maxTextBytes leaves room for a sentence that says what to do.
	maxTextBytes = 512
	// maxBodyBytes is the largest body of either frame. A longer length is
	// refused before anything is allocated for it.
	maxBodyBytes = (4+contract.MaxLineage)*(1+maxNameBytes) + 1 + 2 + maxTextBytes
)

// kind is what a connection carries after the handshake.
type kind byte

const (
	kindRaft    kind = 1
	kindRequest kind = 2
)

// String is the kind as a metric label.
func (k kind) String() string {
	switch k {
	case kindRaft:
		return "raft"
	case kindRequest:
		return "peer"
	}
	return fmt.Sprintf("unknown(%d)", byte(k))
}

// hello is the first frame, from the node that dials.
type hello struct {
	Kind  kind
	Group string
	// Cluster is empty while the dialling node is not a member of one.
	Cluster string
	From    string
	// To is the node wanted; empty if only the address is known.
	To      string
	Lineage contract.Lineage
}

// refusal is the code of an answer; 0 is a welcome.
type refusal byte

const (
	welcome        refusal = 0
	refuseVersion  refusal = 1
	refuseCluster  refusal = 2
	refuseNode     refusal = 3
	refuseNotReady refusal = 4
	refuseKind     refusal = 5
	refuseFrame    refusal = 6
	// refuseCertificate: the dialling node isn't the one that its certificate names, or, without TLS, another
	// user of this machine runs it.
	refuseCertificate refusal = 7
)

// refusalLabels are the refusals as metric labels.
var refusalLabels = map[refusal]string{
	refuseVersion:     "version",
	refuseCluster:     "cluster",
	refuseNode:        "node",
	refuseNotReady:    "not_ready",
	refuseKind:        "kind",
	refuseFrame:       "frame",
	refuseCertificate: "certificate",
}

// answer is the second frame, from the node that accepts.
type answer struct {
	Code    refusal
	Cluster string
	Node    string
	Lineage contract.Lineage
	// Text says why the connection is refused.
	Text string
}

// What a refused connection can be tested for with errors.Is.
var (
	ErrForeignCluster = errors.New("peers: the other node belongs to another cluster")
	ErrWrongNode      = errors.New("peers: another node than the one wanted is at this address")
	ErrNotReady       = errors.New("peers: the other node is not ready for this")
)

var errBadHandshake = errors.New("peers: bad handshake")

// refusedError says that the other node refused the connection. Nothing but
// the handshake was sent.
type refusedError struct {
	Addr string
	answer
}

func (e *refusedError) Error() string {
	return fmt.Sprintf("node %q at %s refuses the connection: %s", e.Node, e.Addr, e.Text)
}

// Unwrap returns the error above that the code stands for, or nil.
func (e *refusedError) Unwrap() error {
	switch e.Code {
	case refuseCluster:
		return ErrForeignCluster
	case refuseNode:
		return ErrWrongNode
	case refuseNotReady:
		return ErrNotReady
	}
	return nil
}

// encode returns the frame, or an error if a name can't be sent.
func (h hello) encode() ([]byte, error) {
	body, err := appendNames(nil, h.Group, h.Cluster, h.From, h.To)
	if err != nil {
		return nil, err
	}
	if body, err = appendLineage(body, h.Lineage); err != nil {
		return nil, err
	}
	return frame(byte(h.Kind), body), nil
}

// encode returns the frame. A text that is too long is cut.
func (a answer) encode() ([]byte, error) {
	body, err := appendNames(nil, a.Cluster, a.Node)
	if err != nil {
		return nil, err
	}
	if body, err = appendLineage(body, a.Lineage); err != nil {
		return nil, err
	}
	text := cleanText(a.Text)
	body = binary.BigEndian.AppendUint16(body, uint16(len(text)))
	return frame(byte(a.Code), append(body, text...)), nil
}

func appendNames(body []byte, names ...string) ([]byte, error) {
	for _, name := range names {
		if err := checkName(name); err != nil {
			return nil, err
		}
		body = append(body, byte(len(name)))
		body = append(body, name...)
	}
	return body, nil
}

func appendLineage(body []byte, lineage contract.Lineage) ([]byte, error) {
	if len(lineage) > contract.MaxLineage {
		return nil, fmt.Errorf("%w: a lineage of %d clusters, at most %d", errBadHandshake, len(lineage),
			contract.MaxLineage)
	}
	return appendNames(append(body, byte(len(lineage))), lineage...)
}

func frame(what byte, body []byte) []byte {
	out := make([]byte, 0, headerBytes+len(body))
	out = append(out, handshakeMagic...)
	out = append(out, handshakeVersion, what)
	out = binary.BigEndian.AppendUint16(out, uint16(len(body)))
	return append(out, body...)
}

// versionError is a frame of another version of the handshake.
type versionError struct{ version byte }

func (e *versionError) Error() string {
	return fmt.Sprintf("the other node speaks version %d of the peer protocol, this one speaks %d: run "+
		"releases that are at most one apart",
		e.version, handshakeVersion)
}

// readFrame reads exactly one frame: what follows belongs to Raft or HTTP.
func readFrame(r io.Reader) (what byte, body []byte, err error) {
	var head [headerBytes]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return 0, nil, fmt.Errorf("peers: read handshake: %w", err)
	}
	if string(head[:4]) != handshakeMagic {
		return 0, nil, fmt.Errorf("%w: it begins with %q; is this the Raft port of a snipdb node, and do "+
			"both sides use TLS or neither?",
			errBadHandshake, head[:4])
	}
	if head[4] != handshakeVersion {
		return 0, nil, &versionError{version: head[4]}
	}
	n := int(binary.BigEndian.Uint16(head[6:]))
	if n > maxBodyBytes {
		return 0, nil, fmt.Errorf("%w: body of %d bytes, at most %d", errBadHandshake, n, maxBodyBytes)
	}
	body = make([]byte, n)
	if _, err := io.ReadFull(r, body); err != nil {
		return 0, nil, fmt.Errorf("peers: read handshake: %w", err)
	}
	return head[5], body, nil
}

func readHello(r io.Reader) (hello, error) {
	what, body, err := readFrame(r)
	if err != nil {
		return hello{}, err
	}
	f := fields{rest: body}
	h := hello{Kind: kind(what), Group: f.name(), Cluster: f.name(), From: f.name(), To: f.name(), Lineage: f.lineage()}
	switch {
	case f.err != nil:
		return hello{}, f.err
	case len(f.rest) != 0:
		return hello{}, fmt.Errorf("%w: %d bytes after the last field", errBadHandshake, len(f.rest))
	case h.From == "":
		return hello{}, fmt.Errorf("%w: the dialling node has no name", errBadHandshake)
	}
	return h, nil
}

func readAnswer(r io.Reader) (answer, error) {
	what, body, err := readFrame(r)
	if err != nil {
		return answer{}, err
	}
	f := fields{rest: body}
	a := answer{Code: refusal(what), Cluster: f.name(), Node: f.name(), Lineage: f.lineage()}
	switch text := f.rest; {
	case f.err != nil:
		return answer{}, f.err
	case len(text) < 2 || int(binary.BigEndian.Uint16(text)) != len(text)-2:
		return answer{}, fmt.Errorf("%w: the text does not fill the frame", errBadHandshake)
	case len(text)-2 > maxTextBytes:
		return answer{}, fmt.Errorf("%w: text of %d bytes, at most %d", errBadHandshake, len(text)-2, maxTextBytes)
	}
	// The text goes to a log, and the other side can't be trusted to clean it.
	a.Text = cleanText(string(f.rest[2:]))
	return a, nil
}

// fields reads the fields of a frame. After an error, all others are empty.
type fields struct {
	rest []byte
	err  error
}

func (f *fields) name() string {
	if f.err == nil && (len(f.rest) == 0 || len(f.rest)-1 < int(f.rest[0])) {
		f.err = fmt.Errorf("%w: a field is longer than the frame", errBadHandshake)
	}
	if f.err != nil {
		return ""
	}
	end := 1 + int(f.rest[0])
	name := string(f.rest[1:end])
	f.rest, f.err = f.rest[end:], checkName(name)
	return name
}

func (f *fields) lineage() (lineage contract.Lineage) {
	if f.err == nil && (len(f.rest) == 0 || f.rest[0] > contract.MaxLineage) {
		f.err = fmt.Errorf("%w: no lineage, or one of more than %d clusters", errBadHandshake, contract.MaxLineage)
	}
	if f.err != nil {
		return nil
	}
	count := f.rest[0]
	f.rest = f.rest[1:]
	for range count {
		lineage = append(lineage, f.name())
	}
	return lineage
}

// checkName refuses what must not reach a log line or a header.
func checkName(s string) error {
	if len(s) > maxNameBytes {
		return fmt.Errorf("%w: a name of %d bytes, at most %d", errBadHandshake, len(s), maxNameBytes)
	}
	if !utf8.ValidString(s) || strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) >= 0 {
		return fmt.Errorf("%w: name %q has characters that can't be printed", errBadHandshake, s)
	}
	return nil
}

// cleanText makes a text printable and short enough for a frame.
func cleanText(s string) string {
	s = strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(s, "?"))
	for len(s) > maxTextBytes {
		_, size := utf8.DecodeLastRuneInString(s)
		s = s[:len(s)-size]
	}
	return s
}
