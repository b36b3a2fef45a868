// Package arch has the tests that check the structure of the tree and its documents. Imports must point down, and every package
// needs a comment. The names in docs/how-it-works/architecture.md must exist, and the commands in README.md must work. Every decision in
// docs/adr needs its four parts. A failure names the broken rule and its reason.
package arch
