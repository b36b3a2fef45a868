// Package upgrades tests this build together with its predecessor, the previous release. It contains only tests.
//
// The file "predecessor" has the full hash of that release's commit. The tests extract it with git archive, so they need the repository's
// history.
//
//	make test-ci ONLY=test/upgrades
package upgrades
