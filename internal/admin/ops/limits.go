package ops

import "gamed/internal/admin"

// Limits implements admin.Source.
func (s *Service) Limits() []admin.Limit {
	out := []admin.Limit{{Name: "memory_bytes", Limit: int64(s.opt.Memory.Limit()), Used: int64(s.opt.Memory.Used())}}
	for _, l := range s.listener.Limits() {
		out = append(out, admin.Limit(l))
	}
	return out
}

// findings returns the problems of this node that other nodes cannot see.
func (s *Service) findings() []admin.Finding {
	var notReady []string
	if !s.opt.Draining() { // the others see a drain themselves
		_, notReady = s.opt.Ready()
	}
	return append(admin.JudgeNode(notReady, s.stored.Problems(), s.Limits()), s.opt.Findings()...)
}
