package listener

import (
	"hash/maphash"
	"sync/atomic"

	"gamed/internal/base/budget"
	"gamed/internal/base/limit"
	"gamed/protocol"
)

// Each send queue is bounded, but a thousand of them add up. So they share a memory budget, and the address that uses most of it is
// disconnected first. The sessions survive, and their clients may resume.

const (
	queueShare       = 16      // all send queues share 1/16 of the node's memory, or twice that if no address dominates
	addrQueueShare   = 4       // an address dominates if it uses 1/4 of that budget
	smallBufferBytes = 8 << 10 // a socket that holds no more is never closed to save memory
	tlsStateBytes    = 4 << 10 // about what an established TLS connection holds
)

// queueMemory counts the bytes in all send queues.
type queueMemory struct {
	total  atomic.Int64
	byAddr [1024]atomic.Int64 // by a hash of the address
}

var addrSeed = maphash.MakeSeed()

func (c *Conn) hashAddr() uint64 {
	return maphash.Comparable(addrSeed, limit.AddrKey(c.RemoteAddr().Addr()))
}

// setChargedBytes records the size of a blocked send queue. It returns the bytes of all queues, and of those of the client's address. c.mu
// is held.
func (c *Conn) setChargedBytes(bytes int) (total, ofAddr int64) {
	change := bytes - c.sendQueue.chargedBytes
	c.sendQueue.chargedBytes = bytes
	return c.addToQueueMemory(change)
}

func (c *Conn) addToQueueMemory(change int) (total, ofAddr int64) {
	memory := &c.srv.queueMemory
	slot := c.hashAddr() % uint64(len(memory.byAddr))
	return memory.total.Add(int64(change)), memory.byAddr[slot].Add(int64(change))
}

// chargeSendQueue is called after a write. It closes the connection if its send queue has exceeded the budget. c.mu is held.
func (c *Conn) chargeSendQueue() {
	if !c.blocked.Load() {
		return
	}

	bytes := c.queuedBytes()
	total, ofAddr := c.setChargedBytes(bytes)
	c.abortIfOverQueueBudget(bytes, total, ofAddr)
}

// ChargeWithheld counts the bytes that the handler keeps back for this client like a send queue: if they grow beyond the budget, the
// connection is closed. before is the now of the previous call. The last call must say 0, even after the connection has ended.
func (c *Conn) ChargeWithheld(before, now int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	total, ofAddr := c.addToQueueMemory(now - before)
	if now > before && !c.isClosing() {
		c.abortIfOverQueueBudget(now, total, ofAddr)
	}
}

// abortIfOverQueueBudget takes the bytes of one queue of this connection, of all queues, and of those of its address. c.mu is held.
func (c *Conn) abortIfOverQueueBudget(bytes int, total, ofAddr int64) {
	share := int64(c.srv.opt.Memory.Share(queueShare))
	isOverBudget := total > 2*share || total > share && ofAddr > share/addrQueueShare
	if isOverBudget && bytes > smallBufferBytes && c.srv.opt.Memory.IsCounting() {
		c.abortToSaveMemory()
	}
}

// abortToSaveMemory closes the connection without waiting for the client. c.mu is held.
func (c *Conn) abortToSaveMemory() {
	c.srv.opt.Memory.CountRefusal()
	c.transport.discardUnsentOnClose()
	c.abortLocked(ReasonSlowConsumer)
}

// freeKernelBufferIfTight is called before the socket is closed. Under memory pressure, it makes the kernel discard a large backlog of
// unsent bytes. The kernel would otherwise keep them for minutes, and they count against the cgroup's memory limit. c.mu is held.
func (c *Conn) freeKernelBufferIfTight() {
	if c.srv.opt.Memory.OwnLevel() >= budget.Tight && c.transport.queryTCPState().unsentBytes > smallBufferBytes {
		c.transport.discardUnsentOnClose()
	}
}

// UnsentBytes returns how many bytes are queued for the client, in the send queue and in the kernel.
func (c *Conn) UnsentBytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosing() {
		return 0
	}
	return c.queuedBytes() + c.transport.queryTCPState().unsentBytes
}

// CountAndLimitBuffers adds each socket's memory usage to census, the memory budget's count of who uses how much. Under memory pressure, it
// closes the sockets whose buffers the budget rejects. It makes one system call for each socket.
func (s *Server) CountAndLimitBuffers(census *budget.Census) {
	for _, c := range s.listConns() {
		c.countAndLimitBuffers(census)
	}
}

func (c *Conn) countAndLimitBuffers(census *budget.Census) {
	c.mu.Lock()
	defer c.mu.Unlock()

	hasAddress := phase(c.phase.Load()) > phaseHello || c.partialSince.Load() != 0 // until then the reader may change the address
	if c.isClosing() || !hasAddress {
		return
	}

	bytes := c.queuedBytes() + c.transport.queryTCPState().unsentBytes
	if c.sendQueue != nil {
		bytes += len(c.sendQueue.beforeWelcome)
	}
	if since := c.partialSince.Load(); since != 0 && c.srv.clock.now()-since > ratePause {
		bytes += protocol.MaxFrameIn // assume the maximum: only the reader knows the size of the partial frame
	}

	address := c.RemoteAddr().Addr()
	memory := c.srv.opt.Memory
	level := memory.OwnLevel()
	if c.isInterleaved { // a room on any node may hold a view for this socket
		level = memory.Level()
	}
	if bytes > smallBufferBytes && level >= budget.Short && memory.IsLargeConsumer(address, bytes) {
		c.abortToSaveMemory()
	}
	if c.tls != nil {
		bytes += tlsStateBytes
	}
	census.AddToAddress(address, bytes)
}
