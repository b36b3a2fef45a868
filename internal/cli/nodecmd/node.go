// Package nodecmd has the commands that inspect and change single nodes, through the admin API.
package nodecmd
