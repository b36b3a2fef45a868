// Package guide has the examples of docs/tutorials/write-a-game.md and docs/guides/game-*.md as tests.
// One more test checks that the pages show them as they are. Others play a studio's backend and its operator against a node.
package guide
