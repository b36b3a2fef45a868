//go:build integration && !linux

package files

import "testing"

func mountSmall(t *testing.T, _ string) { t.Skip("needs Linux, to mount a small file system") }
