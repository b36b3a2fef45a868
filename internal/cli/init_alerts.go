package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/mail"
	"net/url"
	"strings"
)

// alertmanagerFile is written by gamed init, because Alertmanager reads no environment variables.
const alertmanagerFile = "monitoring/alertmanager.yml"

// alertmanagerTemplate takes the name of the operator's receiver, and the settings of both receivers as JSON. The heartbeat's interval is
// just below group_interval, so each minute has one. The operator gets Watchdog too, because the switch cannot detect a revoked webhook.
const alertmanagerTemplate = `# gamed init writes this file anew each time.
route:
  receiver: %[1]s
  group_by: [alertname]
  group_wait: 10s
  group_interval: 1m
  repeat_interval: 4h
  routes:
    - {matchers: ['alertname="Watchdog"'], receiver: heartbeat, group_wait: 0s, repeat_interval: 50s, continue: true}
    - {matchers: ['alertname="Watchdog"'], receiver: %[1]s, group_wait: 0s, repeat_interval: 24h}
    - {matchers: ['severity="ticket"'], repeat_interval: 24h}
receivers:
  - %[2]s
  - %[3]s
`

// mistakeTemplate takes a message as an unknown key, so that Alertmanager logs it and exits. The heartbeat then stops too.
const mistakeTemplate = "# gamed init writes this file anew each time. It is invalid on purpose.\n%q: true\n"

// object is a part of Alertmanager's settings.
type object = map[string]any

// alertmanagerSettings returns the text of alertmanagerFile. A wrong variable is logged and is no error, because the nodes wait for gamed
// init. The messages do not quote the variables, because URLs contain passwords.
func alertmanagerSettings(getenv func(string) string, log io.Writer) ([]byte, error) {
	// Alertmanager remembers by name what a receiver has got. Under the old name, a new address would wait a day for Watchdog.
	to := getenv("GAMED_ALERTS_TO")
	name := fmt.Sprintf("operator-%08x", crc32.ChecksumIEEE([]byte(to)))
	operator := object{"name": name}
	if to != "" {
		kind, settings, err := parseAlertReceiver(to, getenv("GAMED_SMTP"))
		if err != nil {
			fmt.Fprintf(log, "error: %v. Until you correct it, Alertmanager does not start, and nobody gets alerts\n", err)
			return fmt.Appendf(nil, mistakeTemplate, err.Error()), nil
		}
		settings["send_resolved"] = true
		operator[kind] = []object{settings}
	}

	heartbeat := object{"name": "heartbeat"}
	if target := getenv("GAMED_HEARTBEAT_URL"); parseWebURL(target) != nil {
		heartbeat["webhook_configs"] = []object{{"url": target, "send_resolved": false}}
	} else if target != "" { // the other alerts must still arrive
		fmt.Fprintln(log, "error: GAMED_HEARTBEAT_URL: want a URL that begins with https:// or http://. Until you correct it, "+
			"the dead man's switch gets no calls")
	}

	operatorText, operatorErr := json.Marshal(operator)
	heartbeatText, heartbeatErr := json.Marshal(heartbeat)
	return fmt.Appendf(nil, alertmanagerTemplate, name, operatorText, heartbeatText), errors.Join(operatorErr, heartbeatErr)
}

// parseWebURL returns nil unless the text is an HTTP or HTTPS URL.
func parseWebURL(text string) *url.URL {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil
	}
	return u
}

// parseAlertReceiver returns the key and the settings of one of Alertmanager's integrations.
func parseAlertReceiver(to, smtp string) (kind string, settings object, _ error) {
	// Slack and Discord reject the JSON of Alertmanager's own webhook.
	switch u := parseWebURL(to); {
	case u == nil:
	case u.Host == "hooks.slack.com":
		return "slack_configs", object{"api_url": to, "text": "{{ range .Alerts }}{{ .Annotations.summary }}\n{{ end }}"}, nil
	case u.Host == "discord.com":
		return "discord_configs", object{"webhook_url": to}, nil
	default:
		return "webhook_configs", object{"url": to}, nil
	}

	to = strings.TrimPrefix(to, "mailto:")
	recipients, err := mail.ParseAddressList(to)
	if err != nil || len(recipients) == 0 {
		return "", nil, errors.New("GAMED_ALERTS_TO: want the URL of a webhook, or mail addresses with commas between them")
	}

	server, err := url.Parse(smtp)
	if err != nil || server.Scheme != "smtp" || server.Hostname() == "" {
		return "", nil, errors.New("GAMED_ALERTS_TO is a mail address, so GAMED_SMTP must name a mail server: " +
			"smtp://USER:PASSWORD@HOST:587, with special characters of the password percent-encoded")
	}

	// In a query, + means a space. ParseAddress would ignore one at the start.
	query, queryErr := url.ParseQuery(server.RawQuery)
	from := cmp.Or(query.Get("from"), recipients[0].Address)
	if _, err := mail.ParseAddress(from); err != nil || queryErr != nil || strings.HasPrefix(from, " ") {
		return "", nil, errors.New("GAMED_SMTP: want one mail address after ?from=, with special characters percent-encoded: " +
			"write + as %2B")
	}

	port := cmp.Or(server.Port(), "587")
	settings = object{"to": to, "from": from, "smarthost": net.JoinHostPort(server.Hostname(), port), "require_tls": false}
	if password, hasPassword := server.User.Password(); hasPassword {
		settings["auth_username"] = server.User.Username()
		settings["auth_password"] = password
		settings["require_tls"] = port != "465" // it means STARTTLS, and port 465 begins with TLS
	}
	return "email_configs", settings, nil
}
