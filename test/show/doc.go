// Package show tests whole shows on real processes: in browsers, with a large crowd, and with unresponsive machines. The ci tier
// plays the shows with few players. The full tier has the crowds, and needs an idle machine.
package show
