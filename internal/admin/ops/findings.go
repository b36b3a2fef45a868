package ops

import "gamed/internal/admin"

// Limits implements admin.Source.
func (s *Service) Limits() []admin.Limit {
	memory := admin.Limit{Name: "memory_bytes", Limit: int64(s.opt.Memory.Limit()), Used: int64(s.opt.Memory.Used())}
	return append([]admin.Limit{memory}, s.listener.Limits()...)
}

// diagnoseThisNode returns the problems of this node that other nodes cannot see.
func (s *Service) diagnoseThisNode() []admin.Finding {
	var notReady []string
	if !s.opt.Draining() { // the others see a drain themselves
		_, notReady = s.opt.Ready()
	}
	return append(admin.NodeFindings(notReady, s.core.StoreWriter.Problems(), s.Limits()), s.diagnoseSecretsGamesAndCluster()...)
}

// diagnoseSecretsGamesAndCluster returns the findings of the node's other components: its secrets, its games and its cluster.
func (s *Service) diagnoseSecretsGamesAndCluster() []admin.Finding {
	findings := append(s.opt.Findings(), s.diagnoseStatesAndDeliveries()...)
	for _, problem := range s.cluster.Status().Problems {
		findings = append(findings, admin.Finding{Level: admin.Critical, Text: problem})
	}
	if s.router.Table().IsCutOff {
		findings = append(findings, admin.Finding{Level: admin.Critical, Text: "it is cut off: it plays on in memory, and refuses durable calls",
			Todo: "Start the missing voters, or repair the network. If they are lost for good: gamed recover."})
	}
	return findings
}
