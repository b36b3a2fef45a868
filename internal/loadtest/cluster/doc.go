// Package cluster runs gamed as real processes, and injects faults. The load tool and the end-to-end tests use it.
//
//	binary, err := cluster.Build(ctx, dir)
//	nodes, err := cluster.StartNodes(ctx, cluster.NodesOptions{Binary: binary, Count: 3})
//	defer nodes.Close()
//	_, err = nodes.Kill("b")
//	err = nodes.AwaitHealthy(ctx, time.Minute)
//
// [Nodes] is a cluster of processes (package subprocess), on free loopback ports or in a network of its own (package netlab). It kills
// each by its pid, in Close at the latest. On Linux the nodes also die when the process that started them dies.
//
// [Nodes.FetchViews] asks each node how it sees the cluster. [CheckMeshed], [CheckSameTable] and [CheckHealthy] check
// the replies.
//
// [Faults] is a schedule of kills, pauses and network partitions. It also works on nodes that are running already: those
// of [Compose] and of a [Demo].
package cluster
