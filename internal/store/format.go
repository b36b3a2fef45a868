package store

import "fmt"

// Format is the format number of one kind of stored data: a data directory, a database or a backup.
//
// A release reads all earlier formats, and the one after its own. So the next release can raise the number by one and still be rolled back,
// while a release that is older than that rejects the data instead of dropping what it does not know.
type Format struct {
	Oldest  int // the lowest number that a release has written
	Written int // the number that this release writes. It never lowers a number that it finds
}

// Check returns an error that wraps ErrFormat unless this release can read data with this format number.
func (f Format) Check(number int) error {
	if newest := f.Written + 1; number < f.Oldest || number > newest {
		return fmt.Errorf("%w: it has format %d, and this gamed reads formats %d to %d. Use the release that wrote it",
			ErrFormat, number, f.Oldest, newest)
	}
	return nil
}
