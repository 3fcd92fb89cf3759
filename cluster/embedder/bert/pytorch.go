package bert

import (
	"archive/zip"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

const (
	// maxPickleBytes bounds the list of tensors in a PyTorch file. It takes about 200 bytes for each.
	maxPickleBytes = 2 << 20
	// maxTensorDimensions bounds the work for one tensor. Those of encoders have two at most.
	maxTensorDimensions = 8
)

// storageTypes maps PyTorch's storage classes to the types in floatBytes.
var storageTypes = map[pickledName]string{
	"torch.FloatStorage": "F32", "torch.HalfStorage": "F16", "torch.BFloat16Storage": "BF16",
}

// openPyTorch reads the list of tensors in a file that torch.save has written. That is an uncompressed ZIP archive with
// one folder: data.pkl is the pickled dictionary of the tensors, and the files in data/ (storages) have their values.
func openPyTorch(file io.ReaderAt, size int64) (*tensorFile, error) {
	s := &tensorFile{data: io.NewSectionReader(file, 0, size), tensors: map[string]tensor{}}
	if err := s.readPyTorch(); err != nil {
		return nil, fmt.Errorf("%w. Convert the model with Python, and give snipdb the new folder: "+
			"sentence_transformers.SentenceTransformer(MODEL).save(FOLDER), or CrossEncoder for a reranker", err)
	}
	return s, nil
}

func (s *tensorFile) readPyTorch() error {
	members, err := storedMembers(s.data)
	if err != nil {
		return err
	}
	list := members["data.pkl"]
	order := members["byteorder"] // "little" or "big", so its size tells which; older files lack it
	switch {
	case list == nil || list.Size() > maxPickleBytes:
		return errDamagedPickle
	case order != nil && order.Size() != int64(len("little")):
		return errors.New("its numbers are big-endian")
	}
	pickle, err := io.ReadAll(list)
	if err != nil {
		return err
	}
	value, err := unpickle(pickle)
	if err != nil {
		return err
	}
	tensors, ok := value.(pickledDict)
	if !ok {
		return errors.New("it isn't a dictionary of tensors")
	}
	for name, value := range tensors {
		t, err := locateTensor(value, members)
		if err != nil {
			return fmt.Errorf("the tensor %.80q %w", name, err)
		}
		s.add(name, t)
	}
	return nil
}

// storedMembers returns the uncompressed files of an archive, by their paths below its folder.
func storedMembers(file *io.SectionReader) (map[string]*io.SectionReader, error) {
	archive, err := zip.NewReader(file, file.Size())
	if err != nil {
		return nil, errors.New("it is incomplete (in a clone of a Git repository, fetch it with git lfs pull), " +
			"or in the format of PyTorch before version 1.6")
	}
	members := map[string]*io.SectionReader{}
	for _, member := range archive.File {
		start, err := member.DataOffset()
		if err != nil || member.Method != zip.Store || member.UncompressedSize64 > uint64(file.Size()) {
			return nil, fmt.Errorf("its part %.80q is compressed or damaged", member.Name)
		}
		_, path, _ := strings.Cut(member.Name, "/")
		members[path] = io.NewSectionReader(file, start, int64(member.UncompressedSize64))
	}
	return members, nil
}

var errNoTensor = errors.New("is damaged, or of a kind that is not supported")

// locateTensor finds the values of a pickled tensor, which is a call of this form:
//
//	torch._utils._rebuild_tensor_v2(("storage", class, key, device, length), offset, shape, strides, ...)
func locateTensor(value any, members map[string]*io.SectionReader) (t tensor, err error) {
	call, _ := value.(pickledCall)
	if call.function != "torch._utils._rebuild_tensor_v2" || len(call.arguments) < 4 {
		return t, errNoTensor
	}
	storage, _ := call.arguments[0].(pickledTuple)
	offset, hasOffset := call.arguments[1].(int)
	shape, _ := call.arguments[2].(pickledTuple)
	strides, _ := call.arguments[3].(pickledTuple)
	validOffset := hasOffset && offset >= 0
	validShape := len(shape) == len(strides) && len(shape) <= maxTensorDimensions
	if len(storage) < 3 || !validOffset || !validShape {
		return t, errNoTensor
	}
	class, _ := storage[1].(pickledName)
	t.Type = storageTypes[class]
	if t.Type == "" {
		return tensor{Type: string(class)}, nil // such as position_ids; find refuses it if it is needed
	}
	key, _ := storage[2].(string)
	values := members["data/"+key]
	if values == nil {
		return t, errNoTensor
	}
	valueBytes := int64(floatBytes[t.Type])
	available := values.Size()/valueBytes - int64(offset)
	t.Shape = make([]int, len(shape))
	// count is the product of the later dimensions. In row-major order, that is the stride of the current one.
	count := int64(1)
	for i := range slices.Backward(shape) {
		length, _ := shape[i].(int)
		if length < 1 || int64(length) > available/count { // a division, because the product could overflow
			return t, errNoTensor
		}
		stride, _ := strides[i].(int)
		if length > 1 && int64(stride) != count { // with a single element, the stride is never used
			return t, errors.New("is not stored in row-major order")
		}
		t.Shape[i] = length
		count *= int64(length)
	}
	_, start, _ := values.Outer()
	start += int64(offset) * valueBytes
	t.Offsets = [2]int64{start, start + count*valueBytes}
	return t, nil
}
