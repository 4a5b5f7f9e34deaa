package mask

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/assert"
)

type list []error

func (list) Error() string     { return "list" }
func (l list) Unwrap() []error { return l }

type claimsEOF struct{}

func (claimsEOF) Error() string        { return "claims" }
func (claimsEOF) Is(target error) bool { return target == io.EOF }

func TestMemo_AgreesWithHide(t *testing.T) {
	var panics *fs.PathError
	wrapped, memo := fmt.Errorf("read: %w", io.EOF), Memo{Target: io.EOF}
	for i, err := range []error{
		nil, io.EOF, io.ErrClosedPipe, wrapped, claimsEOF{}, Hide(wrapped, io.EOF), &fs.PathError{}, panics,
		list{}, list{nil, io.ErrClosedPipe}, list{io.ErrClosedPipe, list{wrapped}}, errors.Join(wrapped, panics),
	} {
		for range 2 {
			assert.Equal(t, Hide(err, io.EOF), memo.Hide(err), "error %d", i)
		}
	}
}
