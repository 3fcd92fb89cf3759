package pdf

import (
	"strings"
	"testing"
)

func TestImagesAreHiddenFromPDFToPS(t *testing.T) {
	const file = "<</Subtype/Image/ImageMask true>> <</Image1 5 0 R /Subtype /Image\n>> /Ima"
	const want = "<</Subtype/Other/ImageMask true>> <</Image1 5 0 R /Subtype /Other\n>> /Ima"
	for length := 4070; length < 4110; length++ { // a name may cross the end of the buffer
		stream := strings.Repeat("x", length)
		var got strings.Builder
		err := copyWithoutImages(&got, strings.NewReader(stream+file))
		if err != nil || got.String() != stream+want {
			t.Fatalf("after %d bytes: %v, %q", length, err, strings.TrimPrefix(got.String(), stream))
		}
	}
}
