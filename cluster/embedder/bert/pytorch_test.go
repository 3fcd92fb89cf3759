package bert

import (
	"archive/zip"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
)

// savedByPyTorch returns the file that testdata/pytorch.py has written.
func savedByPyTorch(t *testing.T) []byte {
	t.Helper()
	content, err := os.ReadFile("testdata/" + pyTorchFile)
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func TestAFileOfPyTorchIsRead(t *testing.T) {
	content := savedByPyTorch(t)
	file, err := openPyTorch(bytes.NewReader(content), int64(len(content)))
	if err != nil {
		t.Fatal(err)
	}
	for name, shape := range map[string][]int{
		"matrix": {2, 3}, "tied": {2, 3}, "view": {4}, "half": {1, 300}, "bfloat": {3},
	} {
		count := 1
		for _, length := range shape {
			count *= length
		}
		values := make([]float32, count)
		err := file.read(values, name, shape)
		for i, v := range values {
			if err != nil || v != float32(i) {
				t.Fatalf("%s has the values %v: %v", name, values, err)
			}
		}
	}
	if _, err := file.find("position_ids", []int{2, 4}); !strings.Contains(fmt.Sprint(err), "torch.LongStorage") {
		t.Errorf("integers: %v", err)
	}
}

func TestNoDamageToAFileOfPyTorchCausesAPanic(t *testing.T) {
	original, random, refused := savedByPyTorch(t), rand.New(rand.NewPCG(1, 1)), 0
	for range 2000 {
		content := slices.Clone(original)
		content[random.IntN(len(content))] = byte(random.Uint32())
		// The pickle comes first in the file, and gets one of its own bytes, which is likely an opcode.
		content[random.IntN(len(content)/4)] = original[random.IntN(len(content)/4)]
		file, err := openPyTorch(bytes.NewReader(content), int64(len(content)))
		if err == nil {
			err = file.read(make([]float32, 6), "matrix", []int{2, 3})
		}
		if err != nil {
			refused++
		}
	}
	if refused == 0 {
		t.Error("no damage was noticed")
	}
}

// writeForPyTorch writes a model with pytorch_model.bin as its only weights. edit may change the pickle.
func writeForPyTorch(t *testing.T, model *berttest.Model, edit *strings.Replacer) (folder string) {
	t.Helper()
	number := func(n int) string { return string(binary.LittleEndian.AppendUint32(nil, uint32(n))) }
	text := func(s string) string { return "X" + number(len(s)) + s }
	var content bytes.Buffer
	archive := zip.NewWriter(&content)
	add := func(name string, values any) {
		w, err := archive.CreateHeader(&zip.FileHeader{Name: "archive/" + name})
		if err != nil || binary.Write(w, binary.LittleEndian, values) != nil {
			t.Fatalf("%s can't be written: %v", name, err)
		}
	}
	pickle := "\x80\x02}("
	for name, tensor := range model.Tensors {
		shape, strides, stride := "", "", len(tensor.Values)
		for _, length := range tensor.Shape {
			stride /= length
			shape, strides = shape+"J"+number(length), strides+"J"+number(stride)
		}
		pickle += text(name) + "ctorch._utils\n_rebuild_tensor_v2\n((" + text("storage") + "ctorch\nFloatStorage\n" +
			text(name) + "tQK\x00(" + shape + "t(" + strides + "ttR"
		add("data/"+name, tensor.Values)
	}
	add("data.pkl", []byte(edit.Replace(pickle+"u.")))
	folder = model.Write(t)
	err := errors.Join(archive.Close(), os.Remove(filepath.Join(folder, weightsFile)),
		os.WriteFile(filepath.Join(folder, pyTorchFile), content.Bytes(), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	return folder
}

func TestAModelMayHaveOnlyPyTorchsWeights(t *testing.T) {
	model := berttest.Of("xlm-roberta", false)
	e, err := LoadEncoder(t.Context(), open(t, writeForPyTorch(t, model, strings.NewReplacer())))
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(embedOne(t, e, "a crane"), embedOne(t, load(t, model), "a crane")) {
		t.Error("the vectors differ from those with safetensors")
	}
	for _, test := range []struct{ from, to, want string }{
		{"torch._utils\n_rebuild_tensor_v2", "builtins\nprint", "of a kind that is not supported"},
		{"J\x01\x00\x00\x00tt", "J\x02\x00\x00\x00tt", "row-major"},
		{"tQK\x00", "tQK\x01", "is damaged"}, // the tensor would end behind its storage
		{"\x80\x02", "\x80\x04\x95", "opcode 0x95"},
		{"tRu.", "tRu", "list of tensors is damaged"},
	} {
		folder := writeForPyTorch(t, model, strings.NewReplacer(test.from, test.to))
		_, err := LoadEncoder(t.Context(), open(t, folder))
		if got := fmt.Sprint(err); !strings.Contains(got, test.want) || !strings.Contains(got, ".save(FOLDER)") {
			t.Errorf("with %q: got %s, want %s", test.to, got, test.want)
		}
	}
}
