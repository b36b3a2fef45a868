// Package guide has the examples of docs/games.md as tests. One more test checks that the page shows them as they are.
package guide
