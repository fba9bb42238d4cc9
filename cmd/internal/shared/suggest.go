package shared

import "strings"

// Closest returns the known word that is most similar to a misspelt one, "" if
// there is none: at most two letters are wrong, missing or extra, or the known word
// starts with the misspelt one. It ignores case. Of equally similar words it prefers one of
// the same length, because letters are often swapped.
func Closest(word string, known []string) string {
	best, closest := "", 3
	for _, k := range known {
		if len(word) > len(k)+2 {
			continue // It has too many extra letters, and may be long enough to make distance slow.
		}
		d := distance(strings.ToLower(word), strings.ToLower(k))
		if len(word) >= 6 && strings.HasPrefix(strings.ToLower(k), strings.ToLower(word)) {
			d = min(d, 2)
		}
		swapped := d == closest && best != "" && len(k) == len(word) && len(best) != len(word)
		if d < closest || swapped {
			best, closest = k, d
		}
	}
	return best
}

// distance returns the number of letters to insert, delete or replace to turn a
// into b (Levenshtein distance).
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replaced := diagonal
			if a[i] != b[j] {
				replaced++
			}
			diagonal = row[j+1]
			row[j+1] = min(replaced, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
