//go:build unix && !(linux && (amd64 || arm64))

package listener

import "syscall"

func read(fd int, b []byte) (int, syscall.Errno)  { return result(syscall.Read(fd, b)) }
func write(fd int, b []byte) (int, syscall.Errno) { return result(syscall.Write(fd, b)) }
