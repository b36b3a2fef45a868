//go:build !unix

package cli

func giveToDirectoryOwner(string) {}
