package config

import "fmt"

// Suggest returns the candidate that is most similar to word, or "" if none is similar enough.
func Suggest(word string, candidates []string) string {
	best := ""
	bestDistance := max(2, len(word)/3) + 1
	for _, c := range candidates {
		if d := editDistance(word, c); d < bestDistance {
			best = c
			bestDistance = d
		}
	}
	return best
}

func didYouMean(word string, candidates []string) string {
	if s := Suggest(word, candidates); s != "" {
		return fmt.Sprintf(" (did you mean %s?)", s)
	}
	return ""
}

// editDistance returns how many letters must be inserted, deleted, replaced or swapped with their neighbour to change a into b.
func editDistance(a, b string) int {
	if len(a) > 64 || len(b) > 64 {
		return 64
	}

	var d [65][65]int
	for i := range len(a) + 1 {
		d[i][0] = i
	}
	for j := range len(b) + 1 {
		d[0][j] = j
	}

	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			d[i][j] = min(d[i-1][j]+1, d[i][j-1]+1, d[i-1][j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d[i][j] = min(d[i][j], d[i-2][j-2]+1)
			}
		}
	}
	return d[len(a)][len(b)]
}
