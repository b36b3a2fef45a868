// Package netlab creates a private network on this machine, whose links a test can cut. Each host is a network namespace, and all hosts
// are connected to one bridge:
//
//	lab, err := netlab.New(ctx, "a", "b", "c")
//	defer lab.Close()
//	err = lab.Command("a", "gamed", "serve").Start()
//	err = lab.Cut(netlab.Split([]string{"a", "b"}, []string{"c"})...) // c is alone
//	err = lab.Cut() // no cuts: heal the network
//
// The machine's own network is not touched. After Close nothing is left. If the process is killed before, the next lab removes what it
// left.
//
// A lab needs Linux, root (CAP_SYS_ADMIN and CAP_NET_ADMIN), iproute2 and nftables. [Check] says what is missing.
//
// The bridge drops the packets. It applies all cuts atomically, so a network partition is never half complete. Both ends
// see silence, not a reset, as with a broken cable. After the heal the kernel retransmits lost packets on its own
// schedule. With [Cut.IsReset] they see resets and refusals instead.
package netlab
