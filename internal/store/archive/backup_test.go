package archive

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

// gamed 0.2.0 restores every backup up to format 2, and would drop the state that it does not know.
func TestNewWriter_WritesFormat3(t *testing.T) {
	var backup strings.Builder
	_, err := NewWriter(&backup, Header{})
	testkit.Must(t, err)
	if want := `{"gamed_backup":3,`; !strings.HasPrefix(backup.String(), want) {
		t.Errorf("header = %s, want the prefix %s", &backup, want)
	}
}

func TestRead_AcceptsFormatsUpToTheNext(t *testing.T) {
	for number, want := range []bool{0: false, 1: true, 2: true, 3: true, 4: true, 5: false} {
		header := fmt.Sprintf("{\"gamed_backup\":%d}\n", number)
		backup := fmt.Sprintf("%s{\"sha256\":\"%x\"}\n", header, sha256.Sum256([]byte(header)))
		if _, err := Read(strings.NewReader(backup), nil); (err == nil) != want {
			t.Errorf("format %d: Read = %v, want accepted = %v", number, err, want)
		}
	}
}
