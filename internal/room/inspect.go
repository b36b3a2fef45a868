package room

// Members returns the members in the order in which they joined.
func (h *Home) Members() (names []string) {
	h.members.Each(func(name string) bool { names = append(names, name); return true })
	return names
}

// Part returns a copy of the game's state, nil if it has none, and the names of its timers.
func (h *Home) Part(string) (snapshot []byte, timers []string) {
	if h.kept {
		snapshot = append([]byte{}, h.snapshot...)
	}
	return snapshot, h.timers.Names("")
}
