package trivia

import (
	"crypto/sha256"
	_ "embed" // for the word list
	"encoding/base32"
	"errors"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// This file says which nicknames are allowed, and which ones look the same.

type nickname struct {
	Nick string `limit:"1..120"` // bytes
}

const (
	maxNick         = 30 // code points. A name in Devanagari needs two or three for each letter that people see
	maxStackedMarks = 4  // more accents on one letter would cover the lines above
	playerTagLen    = 4
)

// setNickname sets what others see of this player. Nicknames need not be unique.
func (p *contestant) setNickname(c *game.PlayerContext, in nickname) (nickname, error) {
	nick, err := cleanNickname(in.Nick)
	s := crowd.ReadStanding[standing](c)
	isRenamed := s.Renames.findNick(c.Player()) != ""
	isFixed := isRenamed || p.Nick != "" && len(p.Answers) > 0 // the host may be looking for this name, to ban it
	switch {
	case err != nil:
		return in, err
	case isFixed && s.Phase < over:
		return nickname{p.Nick}, nil
	case s.blocksNickname(nick):
		return in, game.Refuse(protocol.CodeForbidden, "nick: this show does not allow that name: choose another one")
	}

	if p.IsJudged && p.PlayedAs == nil {
		p.PlayedAs = new(p.Nick)
	}
	p.Nick = nick
	p.NamedAt = c.Now().Unix()
	return nickname{nick}, nil
}

// cleanNickname normalizes the white space in a name. It returns an error if the name would be unreadable.
func cleanNickname(nick string) (string, error) {
	nick = strings.Join(strings.FieldsFunc(nick, isBlank), " ")
	isHarmful := func(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control) || r == utf8.RuneError }
	switch {
	case utf8.RuneCountInString(nick) > maxNick:
		return "", errors.New("nick: want at most 30 characters")
	case !strings.ContainsFunc(nick, isVisible) || strings.ContainsFunc(nick, isHarmful):
		return "", errors.New("nick: want a letter, a digit or an emoji, and no control characters")
	case countStackedMarks(nick) > maxStackedMarks:
		return "", errors.New("nick: want at most 4 accents on a letter")
	}
	return nick, nil
}

// blankSymbols are letters and symbols by their category, but fonts draw nothing for them.
const blankSymbols = "\u2800\ufffc\U0001d159\U00013441\U00013442"

func isBlank(r rune) bool {
	return unicode.IsSpace(r) || unicode.Is(unicode.Other_Default_Ignorable_Code_Point, r) || strings.ContainsRune(blankSymbols, r)
}

func isVisible(r rune) bool { return unicode.In(r, unicode.L, unicode.N, unicode.So) }

func countStackedMarks(text string) (most int) {
	stacked := 0
	for _, r := range text {
		if unicode.In(r, unicode.Mn, unicode.Me) {
			stacked++
		} else if !unicode.Is(unicode.Cf, r) {
			stacked = 0
		}
		most = max(most, stacked)
	}
	return most
}

// Homoglyphs: Cyrillic and Greek letters, digits and symbols, and the Latin letters that they resemble.
var (
	lookalikes = []rune("авеікмнорстухѕјαβεικμνορτυχ013457@$")
	latinTwins = []rune("abeikmhopctyxsjabeikmnoptyxoieastas")
)

// foldName normalizes a name for comparison. It folds case and homoglyphs, and removes accents and punctuation.
func foldName(text string) string {
	return strings.Map(func(r rune) rune {
		if i := slices.Index(lookalikes, r); i >= 0 {
			return latinTwins[i]
		} else if isVisible(r) || unicode.Is(unicode.Mc, r) {
			return r
		}
		return -1
	}, strings.ToLower(norm.NFKD.String(text)))
}

//go:embed blocked_words.txt
var blockedWordsFile string

var builtInFilter = parseWordFilter(strings.Fields(blockedWordsFile))

// wordFilter has folded words. Most must match a whole word of a name: Anushka and Yamashita are not insults.
type wordFilter struct{ words, fragments []string }

// parseWordFilter treats an entry with a * as a fragment, which also matches inside a word.
func parseWordFilter(entries []string) (filter wordFilter) {
	for _, entry := range entries {
		switch folded := foldName(entry); {
		case folded == "":
		case strings.Contains(entry, "*"):
			filter.fragments = append(filter.fragments, folded)
		default:
			filter.words = append(filter.words, folded)
		}
	}
	return filter
}

var (
	// fullName matches "Wan K." and "Na Zi", whose words were not split to evade the filter.
	fullName = regexp.MustCompile(`^\p{Lu}[\p{Ll}\pM]+([ -]\p{Lu}[\p{Ll}\pM]*\.?)+$`)
	// joinedNames matches "SamiErdal".
	joinedNames = regexp.MustCompile(`(\p{Lu}\p{Ll}{2,})(\p{Lu}\p{Ll}{2,})`)
)

// matches also joins whole neighbouring words, because "s h i t" and "Sh1t" are split into several. Without joinsWords, it does so only
// for the fragments. It never joins a part of a word to the next one: "Sami Erdal" contains no insult.
func (f wordFilter) matches(nick string, joinsWords bool) bool {
	words := splitIntoFoldedWords(nick)
	whole := strings.Join(words, "")
	start := 0
	for i, first := range words {
		end := start
		for n, last := range words[i:] {
			end += len(last)
			if (n == 0 || joinsWords) && slices.Contains(f.words, whole[start:end]) || slices.Contains(f.fragments, whole[start:end]) {
				return true
			}
		}
		start += len(first)
	}

	isSeparator := func(r rune) bool { return r == ' ' || unicode.IsPunct(r) && r != '@' }
	for word := range strings.FieldsFuncSeq(joinedNames.ReplaceAllString(nick, "$1 $2"), isSeparator) {
		folded := strings.Join(splitIntoFoldedWords(word), "")
		if slices.ContainsFunc(f.fragments, func(fragment string) bool { return strings.Contains(folded, fragment) }) {
			return true
		}
	}
	return false
}

// splitIntoFoldedWords splits where letters begin or end, and before the capital in "BigName". Digits at the end stay a number.
func splitIntoFoldedWords(nick string) (words []string) {
	start := 0
	previous := ' '
	for i, r := range nick {
		if unicode.In(r, unicode.M, unicode.Cf) {
			continue
		}
		isCapitalInside := unicode.IsLower(previous) && unicode.IsUpper(r)
		if isCapitalInside || unicode.IsLetter(r) != unicode.IsLetter(previous) {
			words = append(words, foldName(nick[start:i]))
			start = i
		}
		previous = r
	}

	last := nick[start:]
	if isNumber := unicode.IsDigit(previous) && len(last) > 2; isNumber {
		return append(words, last)
	}
	return append(words, foldName(last))
}

func (r Rules) blocksNickname(nick string) bool {
	if !r.HasFilter && r.BlockedWords == "" {
		return false
	}
	hostsFilter := parseWordFilter(strings.Split(r.BlockedWords, ",")) // it may list a full name
	return r.HasFilter && builtInFilter.matches(nick, !fullName.MatchString(nick)) || hostsFilter.matches(nick, true)
}

// readableBase32 is Crockford's alphabet, which has no letters that look like digits.
var readableBase32 = base32.NewEncoding("0123456789ABCDEFGHJKMNPQRSTVWXYZ")

// playerTag distinguishes players with the same nickname, such as "#7KQ2". It is derived from the player's name, so no room has to know all
// names.
func playerTag(player string) string {
	sum := sha256.Sum256([]byte(player))
	return "#" + readableBase32.EncodeToString(sum[:])[:playerTagLen]
}

// findNamesakes returns the indexes of the names that need their playerTag. A name with a # does, because it may imitate a tag.
func findNamesakes(list []crowd.Scored) (indexes []int) {
	folded := make([]string, len(list))
	counts := map[string]int{}
	for i, s := range list {
		folded[i] = strings.ReplaceAll(foldName(nickOf(s)), "l", "i") // a capital I looks like l
		counts[folded[i]]++
	}

	for i, s := range list {
		if counts[folded[i]] > 1 || strings.Contains(nickOf(s), "#") {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
