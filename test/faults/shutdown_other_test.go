//go:build integration && !linux

package faults

import "errors"

func shutDownFileSystem(string) error { return errors.New("a power cut of a disk needs Linux") }
