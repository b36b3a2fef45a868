package cli

import (
	"io"
	"strconv"

	"gamed/internal/admin"
)

// showLimits prints the limits in force.
func showLimits(out io.Writer, limits []admin.Limit) {
	rows := make([]string, 0, len(limits))
	for _, l := range limits {
		limit, used := "off", ""
		if l.Limit > 0 {
			limit = strconv.FormatInt(l.Limit, 10)
		}
		if l.Used >= 0 {
			used = strconv.FormatInt(l.Used, 10)
		}
		rows = append(rows, Cells("%s\t%s\t%s\t%s", l.Name, limit, used, l.By))
	}
	Columns(out, "LIMIT\tVALUE\tTAKEN\tBY", rows)
}
