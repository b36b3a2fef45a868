// Package clustercmd has the commands that inspect and change a cluster as a whole, through the admin API.
package clustercmd
