package config

import (
	"regexp"
	"strconv"
	"time"
)

var days = regexp.MustCompile(`[0-9.]+d`)

// ParseDuration is [time.ParseDuration] with the further unit d, which is 24 hours.
func ParseDuration(text string) (time.Duration, error) {
	return time.ParseDuration(days.ReplaceAllStringFunc(text, func(term string) string {
		n, err := strconv.ParseFloat(term[:len(term)-1], 64)
		if err != nil {
			return term
		}
		return strconv.FormatFloat(24*n, 'f', -1, 64) + "h"
	}))
}
