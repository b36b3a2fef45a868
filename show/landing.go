package show

import (
	_ "embed"
	"errors"
	"net/http"
	"strings"

	"gamed/games/trivia"
	"gamed/internal/admin"
)

//go:embed landing.html
var landingPage string

// landingTexts are inserted into the page unescaped, so they must be HTML.
var landingTexts = map[string]struct{ heading, label, button, unknown, unavailable string }{
	"en": {heading: "Join the show", label: "The PIN code on the big screen", button: "Play",
		unknown: "No show has this PIN.", unavailable: "The server cannot answer now. Try again."},
	"de": {heading: "Spiel mit", label: "Die PIN auf der Leinwand", button: "Los",
		unknown: "Keine Show hat diese PIN.", unavailable: "Der Server antwortet gerade nicht. Versuch es noch einmal."},
	"es": {heading: "Únete al concurso", label: "El PIN de la pantalla grande", button: "Jugar",
		unknown: "Ningún concurso tiene este PIN.", unavailable: "El servidor no puede responder ahora. Inténtalo de nuevo."},
	"fr": {heading: "Rejoindre le quiz", label: "Le code PIN sur le grand écran", button: "Jouer",
		unknown: "Aucun quiz n’a ce code PIN.", unavailable: "Le serveur ne peut pas répondre. Réessayez."},
}

// serveLandingPage asks for a show's PIN at the bare address. Load balancers check that address, so its status reports whether the node is
// ready.
func (s *site) serveLandingPage(w http.ResponseWriter, r *http.Request) {
	language := chooseLanguage(r)
	texts := landingTexts[language]
	status := http.StatusOK
	refusal := ""
	w.Header().Set("Cache-Control", "no-store")

	switch name, err := s.lookUpPIN(r); {
	case errors.Is(err, admin.ErrNotFound):
		status = http.StatusNotFound
		refusal = texts.unknown
	case err != nil:
		status = http.StatusServiceUnavailable
		refusal = texts.unavailable
	case name != "":
		redirectToShow(w, r, name)
		return
	}

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Content-Security-Policy", "default-src 'self'; form-action 'self'")
	w.WriteHeader(status)
	_, _ = strings.NewReplacer("{language}", language, "{heading}", texts.heading, "{label}", texts.label, "{button}", texts.button,
		"{refusal}", refusal).WriteString(w, landingPage)
}

// lookUpPIN returns the name of the show, or "" if the request has no PIN.
func (s *site) lookUpPIN(r *http.Request) (name string, err error) {
	if isReady, _ := s.node.Ready(); !isReady {
		return "", admin.ErrUnavailable
	}

	pin := strings.Join(strings.Fields(r.URL.Query().Get("pin")), "")
	topic, ok := trivia.PINTopic(pin)
	switch {
	case pin == "":
		return "", nil
	case !ok:
		return "", admin.ErrNotFound
	}

	err = s.readInTurn(r, func() error { return s.readRow(r.Context(), topic, trivia.PINTable, "", &name) })
	return name, err
}

// chooseLanguage ignores the weights, because browsers list the best language first.
func chooseLanguage(r *http.Request) string {
	for tag := range strings.SplitSeq(r.URL.Query().Get("lang")+","+r.Header.Get("Accept-Language"), ",") {
		tag, _, _ = strings.Cut(strings.TrimSpace(tag), ";")
		tag, _, _ = strings.Cut(tag, "-")
		if _, ok := landingTexts[tag]; ok {
			return tag
		}
	}
	return "en"
}

// redirectToShow redirects to the players' page. It does not add the entry code that a show may require: the page asks the player for it.
func redirectToShow(w http.ResponseWriter, r *http.Request, name string) {
	query := r.URL.Query()
	query.Del("pin")
	if name != defaultShow {
		query.Set("show", name)
	}

	// http.Redirect would make the address absolute, and so lose the path under which a proxy serves the node.
	w.Header().Set("Location", strings.TrimSuffix("trivia/?"+query.Encode(), "?"))
	w.WriteHeader(http.StatusFound)
}
