package arch

import (
	"path"
	"regexp"
	"testing"
)

// An envelope that is built by hand has an implicit format, which the receiver must match. So each kind is declared once, by the
// package that owns the protocol, and that package pins its format.
func TestMessages_DeclaredOnce(t *testing.T) {
	literal := regexp.MustCompile(`envelope\.Envelope\{\s*[^}\s]`)
	for _, p := range parse(t, root) {
		for _, file := range p.imports[module+"/internal/envelope"] {
			switch name := path.Base(file); {
			case name == "messages.go" || name == "wire.go":
				if !p.tests["TestFormats"] {
					t.Errorf("%s declares messages: add a TestFormats that calls envelopetest.Golden", file)
				}
			case literal.MatchString(read(t, file)):
				t.Errorf("%s fills an envelope by hand: use envelope.Pack, or a constructor in a file messages.go", file)
			}
		}
	}
}
