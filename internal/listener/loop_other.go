//go:build !linux || !(amd64 || arm64)

package listener

import (
	"errors"
	"net"
	"syscall"
)

// pollLoop is the epoll transport, which does not exist on this system.
type pollLoop struct{}

// pollState is a poll loop's state for one connection.
type pollState struct{ isInterleaved bool }

var errNoEpoll = errors.New("listener: there is no epoll on this system")

func defaultLoopCount() int { return 0 }

func newPollLoop(*Server, int) (*pollLoop, error)  { return nil, errNoEpoll }
func newRawPort(ln *net.TCPListener) (port, error) { return nil, errNoEpoll }

func (l *pollLoop) run()                                {}
func (l *pollLoop) waitUntilLowPriorityConnsServed(int) {}
func (l *pollLoop) afterInput(func())                   {}
func (l *pollLoop) requestStop()                        {}
func (l *pollLoop) closeDescriptors()                   {}
func (l *pollLoop) addConn(*Conn, int)                  {}
func (l *pollLoop) registerWithEpoll(*Conn)             {}
func setSocketOptions(fd, sendBuf int)                  {}
func limitUnsentBytes(int)                              {}

func discardUnsentOnClose(int) {}

func hasUnreadInput(int) bool { return false }

func queryTCPState(int) tcpState { return tcpState{} }

func toErrno(n int, err error) (int, syscall.Errno) {
	var errno syscall.Errno
	if err != nil && !errors.As(err, &errno) {
		errno = syscall.EIO
	}
	return n, errno
}
