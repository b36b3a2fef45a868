package config

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

const redacted = "xxxxx"

var (
	quotedValue = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`) // as %q formats it
	// publicPrefix matches what precedes the credentials: a URL's scheme, and the name of a database's user.
	publicPrefix = regexp.MustCompile(`^postgres(ql)?://\w+:|^[a-z]+://`)
	// parametersStart matches the start of a URL's query, or of the password in "host=db password=…".
	parametersStart = regexp.MustCompile(`\?|(?i:password\s*=)`)
	// credentials does not match an e-mail address or a path such as /var/lib/gamed@1.
	credentials      = regexp.MustCompile(`(?is):.*@|(password|secret|token|key|sig|signature|credential|auth|code)\s*=|^postgres(ql)?://.*\?`)
	databaseUserOnly = regexp.MustCompile(`^postgres(ql)?://\w+@[^@?]*$`)
	assignment       = regexp.MustCompile(`^(-+[\w-]+|GAMED_\w+)=`)
)

// Redact hides the credentials of the inputs wherever text repeats them. An input is a setting's value, a command's argument such as
// "--store=URL", or a variable such as "GAMED_STORE=URL". The text alone would not show where a password begins and ends.
func Redact(text string, inputs ...string) string {
	for _, input := range inputs {
		if value := strings.TrimSpace(assignment.ReplaceAllString(input, "")); hasCredentials(value) {
			quoted := strconv.Quote(value)
			text = hideCredentials(hideCredentials(text, value), quoted[1:len(quoted)-1])
		}
	}
	return text
}

// RedactError returns err without the credentials of c's settings, and of further inputs as [Redact] takes them.
func (c *Config) RedactError(err error, inputs ...string) error {
	text := Redact(err.Error(), inputs...)
	for _, f := range Fields() {
		text = Redact(text, f.unredactedText(c))
	}
	if text == err.Error() {
		return err
	}
	return errors.New(text)
}

func hasCredentials(value string) bool {
	return credentials.MatchString(value) && !databaseUserOnly.MatchString(value)
}

// hideCredentials replaces the userinfo and the query of a value such as "SCHEME://USER:PASSWORD@HOST?QUERY" in text. The value need not be
// a valid URL.
func hideCredentials(text, value string) string {
	rest := value[len(publicPrefix.FindString(value)):]
	if start := parametersStart.FindStringIndex(rest); start != nil {
		if strings.Contains(rest[start[1]:], "@") { // either the ? or the @ may be part of a password
			return strings.ReplaceAll(text, rest, redacted)
		}
		text = strings.ReplaceAll(text, rest[start[0]:], rest[start[0]:start[1]]+redacted)
	}

	if credentials, _, ok := strings.CutLast(rest, "@"); ok && credentials != "" {
		text = strings.ReplaceAll(text, credentials+"@", redacted+"@")
	}
	return text
}
