// Package faults tests what happens to players when machines and networks fail. It contains only tests. Each starts a cluster of at most
// six nodes, lets players deposit, trade and talk, breaks one thing, and then checks what the players saw. Each node runs in a network
// namespace of its own (see netlab).
//
//   - Crashes: TestKill, TestTwoCopies_SurviveTwoKills, TestKill_OwnerAndCopy, TestMove_KillAtEachStep
//   - Restarts: TestRestart_OneNode, TestPowerCut, TestRestart_MajorityOnly, TestRestart_StaleNode, TestRecover
//   - Planned stops: TestDrain, TestRollingRestart, TestMoves_DoNotStallCalls, TestGracefulRestart_WithCrash
//   - Bad disks: TestDamagedFiles, TestBitFlips_LoseNoBalance, TestStaleDisk_CausesNoRollback, TestStoreOutage
//   - Unhealthy nodes: TestSlowDisk_DepositsContinue, TestMTUBlackhole_DepositsContinue, TestDatabaseOutage_DepositsContinue,
//     TestSlowNode_LatencyRecovers
//   - Paused processes: TestPause, TestSilentMachine, TestZone_FallsSilent
//   - Broken networks: TestNetworkPartition, TestCutOff, TestCuts, TestFlap
//   - Foreign disks and databases: TestDisk_FromOtherCluster, TestDisk_FromBeforeRestore, TestDatabase_HasOneCluster
//   - Duplicate names: TestNodeName_Duplicate, TestRestart_Elsewhere, TestDoubleLogin
//   - A game with stakes through kills, a power cut, an upgrade and a rollback: TestCards
//   - Everything at random, and leaks: TestSoak
//
// # Running
//
//	make test-ci ONLY=test/faults         # short forms of the most important cases
//	make test-full ONLY=test/faults       # all cases in full
//	make times ONLY=test/faults           # the times of docs/reference/performance.md; needs an idle machine
//	make soak MINUTES=30                  # TestSoak for 30 minutes
//
// Most tests need Linux, root, iproute2 and nftables. Those of disks also need loop devices, e2fsprogs and strace.
//
//   - GAMED_BINARY is the path of a binary to test. Without it the tests build one from the tree.
//   - GAMED_SEED repeats the random choices of a run. A failed test prints its seed.
//   - -artifacts keeps the nodes' logs, and the history of every player whose account is wrong.
package faults
