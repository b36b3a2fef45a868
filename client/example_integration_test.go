//go:build integration

package client_test

// The examples themselves have no build tag, so that the documentation shows them.

func Example_output() {
	Example()
	// Output: ann: hello
}

func ExampleError_output() {
	ExampleError()
	// Output: this server has no chess
}
