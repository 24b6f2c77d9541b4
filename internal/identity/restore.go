package identity

// These clauses follow a command's advice to restore a key, so that all commands warn of the same effects.
// They name the guides without a directory, because node reports contain no paths.
const (
	// RestoreHint follows advice to restore a whole key.
	RestoreHint = "; a restore discards newer key versions and locks out newer nodes, so take a snapshot first " +
		"and follow 'Restore OpenBao' in the guide maintain.md"
	// LostVersionHint follows advice to restore a version of a key.
	LostVersionHint = RestoreHint + "; if no backup has the version, follow the guide lost-key-version.md"
)
