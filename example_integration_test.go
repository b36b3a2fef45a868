//go:build integration

package gamed_test

// The examples themselves have no build tag, so that the documentation shows them.

func ExampleNew_output() {
	ExampleNew()
	// Output: 1 <nil>
}
