package config

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Field describes one setting. It is created from the tags of a field of Config.
type Field struct {
	Key      string // flag --key and YAML key
	Env      string // GAMED_KEY
	EnvFile  string // GAMED_KEY_FILE for secrets, otherwise ""
	Arg      string // placeholder in the help text; "" for boolean flags
	Default  string
	Doc      string
	Heading  string // its section in the help
	List     bool   // may be given more than once
	Switch   bool   // may be given without a value
	off      string
	port     string
	isSecret bool
	isShared bool
	index    int
}

// Fields returns all settings in the order of the struct. The slice is shared, so do not change it.
func Fields() []Field { return fields() }

var fields = sync.OnceValue(func() []Field {
	t := reflect.TypeFor[Config]()
	out := make([]Field, 0, t.NumField())
	heading := ""
	for i := range t.NumField() {
		tag := t.Field(i).Tag
		f := Field{Key: tag.Get("key"), Arg: tag.Get("arg"), Default: tag.Get("default"), Doc: tag.Get("doc"), off: tag.Get("off"),
			port: tag.Get("port"), isSecret: tag.Get("secret") != "", isShared: tag.Get("shared") != "", index: i}
		if f.Key == "" {
			continue
		}

		heading = cmp.Or(tag.Get("heading"), heading)
		f.Heading = heading
		f.Env = "GAMED_" + strings.ToUpper(strings.ReplaceAll(f.Key, "-", "_"))
		if f.isSecret {
			f.EnvFile = f.Env + "_FILE"
		}
		f.List = t.Field(i).Type.Kind() == reflect.Slice
		f.Switch = t.Field(i).Type.Kind() == reflect.Bool
		out = append(out, f)
	}
	return out
})

// Lookup returns the setting with this key.
func Lookup(key string) (Field, bool) {
	for _, f := range Fields() {
		if f.Key == key {
			return f, true
		}
	}
	return Field{}, false
}

// SharedSettings returns the settings that should match on all nodes of a cluster, as text by key. The order of a list does not matter.
// Settings whose mismatch makes nodes reject each other, such as the policy, are not among them.
func (c *Config) SharedSettings() map[string]string {
	settings := map[string]string{"tls-cert": "none"}
	if c.HasTLS() { // each node may have a file and a certificate of its own
		settings["tls-cert"] = "set"
	}

	for _, f := range Fields() {
		list, isList := f.Value(c).([]string)
		switch {
		case !f.isShared:
		case isList:
			slices.Sort(list)
			settings[f.Key] = strings.Join(list, ",")
		default:
			settings[f.Key] = f.RedactedText(c)
		}
	}
	return settings
}

// RedactedText returns the setting's value in c as text. Secrets are redacted.
func (f Field) RedactedText(c *Config) string {
	v := f.unredactedText(c)
	return Redact(v, v)
}

// Value returns the setting's value in c as a string, int, bool or []string. Durations become text, and secrets are redacted.
func (f Field) Value(c *Config) any {
	switch v := f.reflectValue(c).Interface().(type) {
	case []string:
		return append([]string{}, v...)
	case int, bool:
		return v
	default:
		return f.RedactedText(c)
	}
}

func (f Field) reflectValue(c *Config) reflect.Value { return reflect.ValueOf(c).Elem().Field(f.index) }

// unredactedText returns the setting's value in c as text, with secrets in it.
func (f Field) unredactedText(c *Config) string {
	if list, ok := f.reflectValue(c).Interface().([]string); ok {
		return strings.Join(list, ",")
	}
	text := fmt.Sprint(f.reflectValue(c).Interface())
	if f.off != "" && text == f.off {
		return "off"
	}
	return text
}

// parseAndSet parses a value and stores it in c. Only lists use all of values; for other settings the last one counts.
func (f Field) parseAndSet(c *Config, values []string) error {
	if len(values) == 0 {
		return errors.New("want a value")
	}

	v := f.reflectValue(c)
	last := strings.TrimSpace(values[len(values)-1])
	switch v.Interface().(type) {
	case string:
		if f.port != "" {
			last = withDefaultPort(last, f.port)
		}
		v.SetString(last)
	case int:
		if f.off != "" && last == "off" {
			last = f.off
		}
		n, err := strconv.Atoi(last)
		if err != nil {
			if f.off != "" {
				return fmt.Errorf("want a whole number or off, not %q", last)
			}
			return fmt.Errorf("want a whole number, not %q", last)
		}
		v.SetInt(int64(n))
	case bool:
		b, err := strconv.ParseBool(last)
		if err != nil {
			return fmt.Errorf("want true or false, not %q", last)
		}
		v.SetBool(b)
	case time.Duration:
		d, err := ParseDuration(last)
		if err != nil {
			return fmt.Errorf("want a duration such as 500ms, 15s or 2m, not %q", last)
		}
		v.SetInt(int64(d))
	case []string:
		if whole := strings.Trim(strings.Join(values, ","), ","); hasCredentials(whole) { // a password that is split cannot be redacted
			return fmt.Errorf("want a list without credentials, not %q", whole)
		}
		list := []string{}
		for _, s := range values {
			for item := range strings.SplitSeq(s, ",") {
				item = strings.TrimSpace(item)
				if item != "" {
					list = append(list, item)
				}
			}
		}
		v.Set(reflect.ValueOf(list))
	}
	return nil
}
