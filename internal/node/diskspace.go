package node

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/admin"
	"gamed/internal/base/logging/metric"
	"gamed/internal/store/files"
)

// A disk is nearly full when its free space is below both lowDiskPercent and lowDiskBytes, or below lastDiskPercent. The alert
// DiskNearlyFull uses the same limits.
const (
	lowDiskPercent  = 5
	lowDiskBytes    = 2 << 30
	lastDiskPercent = 1
)

// collectFindings returns the problems that only this package can diagnose: those of the node's secrets and of its disk space.
func (n *Node) collectFindings() []admin.Finding {
	findings := n.secrets.Findings()
	if dir := n.opt.Config.DataDir; dir != "" {
		findings = append(findings, diagnoseDiskSpace(files.MeasureSpace(dir))...)
	}
	return findings
}

func diagnoseDiskSpace(space files.Space) []admin.Finding {
	isLow := space.Free < lowDiskBytes && space.Free*100 < space.Total*lowDiskPercent
	if !isLow && space.Free*100 >= space.Total*lastDiskPercent {
		return nil
	}

	text := fmt.Sprintf("the disk of its data directory is nearly full: %d of %d MiB are free", space.Free>>20, space.Total>>20)
	return []admin.Finding{{Level: admin.Warning, Kind: admin.KindDisk, Text: text,
		Todo: "Free some space, or enlarge the disk. On a full disk the node cannot restart."}}
}

func registerDiskMetrics(reg prometheus.Registerer, dir string) {
	if dir == "" {
		return
	}

	group := metric.Of(reg, "node")
	group.GaugeFunc("disk_bytes", "Size of the disk with the data directory, in bytes.",
		func() float64 { return float64(files.MeasureSpace(dir).Total) })
	group.GaugeFunc("disk_free_bytes", "Bytes that the node can still use on the disk with the data directory.",
		func() float64 { return float64(files.MeasureSpace(dir).Free) })
}
