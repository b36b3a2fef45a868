//go:build unix && !(linux && (amd64 || arm64))

package listener

import "syscall"

func read(fd int, b []byte) (int, syscall.Errno)  { return toErrno(syscall.Read(fd, b)) }
func write(fd int, b []byte) (int, syscall.Errno) { return toErrno(syscall.Write(fd, b)) }
