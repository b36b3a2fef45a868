// Package textfile reads and replaces the small text files that people write: settings, keys, tokens, certificates, questions.
//
//	text, err := textfile.Read("/etc/gamed/admin.tokens", 64<<10)
//
// Editors and shells on Windows put a byte order mark in front of the text, and PowerShell's ">" writes UTF-16. Neither can be seen in an
// editor, so a parser that complains about the first character misleads people. Read returns plain UTF-8 for all of them.
package textfile

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Read returns the text of a file of at most limit bytes, without a byte order mark. The error names the file.
func Read(path string, limit int) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err // it names the operation and the file
	}
	defer f.Close()

	b, err := io.ReadAll(io.LimitReader(f, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(b) > limit {
		return nil, fmt.Errorf("%s: the file is too large: want at most %d bytes", path, limit)
	}
	return Decode(b), nil
}

// Replace atomically writes a file that only its owner may read. The file is renamed into place only after write succeeds, so a failure or
// a crash leaves either the old or the new file.
func Replace(path string, write func(*os.File) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".incomplete-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())

	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err := cmp.Or(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// Decode returns b as UTF-8 without a byte order mark. Text without a mark is returned as it is.
func Decode(b []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), b) // it cannot fail: bad UTF-16 becomes U+FFFD
	return text
}
