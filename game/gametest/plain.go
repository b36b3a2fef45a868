package gametest

import "gamed/game"

// The World has no groups and tables. A game that sets one panics.

func (r *room) Group(string) string          { return "" }
func (r *room) GroupLen(string) int          { return 0 }
func (r *room) SetGroup(string, string) bool { panic("gametest: groups are not supported") }

type noEntries struct{ game.Entries }

func (noEntries) Get(string, string) (game.Entry, bool) { return game.Entry{}, false }
func (noEntries) Len(string) int                        { return 0 }
