package limit

// Limit is a limit of the node. Its name contains the unit; 0 means no limit. Used is -1 if the limit applies to each client separately. If
// By is set, it names the player or address that uses most. Used is then that consumer's usage, and says nothing about how full the node
// is.
type Limit struct {
	Name  string `json:"name"`
	Limit int64  `json:"limit"`
	Used  int64  `json:"used"`
	By    string `json:"by,omitempty"`

	Refusing string `json:"refusing,omitempty"` // what to do, if this limit has refused a connection in the last minute
}
