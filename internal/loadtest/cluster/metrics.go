package cluster

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
)

// SumMetric returns the sum of a node's series with this name whose labels contain the text, such as `direction="in"`. Without such a
// series it is 0. An error means that the node's metrics cannot be read.
func (n *Nodes) SumMetric(ctx context.Context, node, name, labels string) (sum float64, err error) {
	var page string
	if err := n.Admin(node).Do(ctx, http.MethodGet, "/metrics", &page); err != nil {
		return 0, fmt.Errorf("read the metrics of %s: %w", node, err)
	}

	for line := range strings.Lines(page) {
		isNamed := strings.HasPrefix(line, name+" ") || strings.HasPrefix(line, name+"{")
		if !isNamed || !strings.Contains(line, labels) {
			continue
		}

		value, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):]), 64)
		if err != nil {
			return 0, fmt.Errorf("read %s of %s: %w", name, node, err)
		}
		sum += value
	}
	return sum, nil
}
