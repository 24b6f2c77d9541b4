package metrics

// APIServerFacts describes an API server's keys and writes. Snapshot.Facts derives it from one
// scrape, and WriteTracker.Update from consecutive scrapes.
type APIServerFacts struct {
	// ConfigurationHash, KeyIDHashes and WriteKeyIDHashes are those of the Snapshot.
	ConfigurationHash             string
	KeyIDHashes, WriteKeyIDHashes []string
	// ProviderKeys is that of the Snapshot. It is nil in the facts from a KMSNodeReport, which omits it.
	ProviderKeys map[string]string
	// UnprovenResources lists those of Secrets and UndatedPlaintextResources about which WriteKeyIDHashes
	// proves nothing, because its providers may all belong to other resource groups.
	UnprovenResources []string
	// Writes lists how the API server has written each resource of its EncryptionConfiguration since
	// it started, sorted by resource. It omits resources without writes, so it is empty for an idle
	// API server. A KMSNodeReport keeps only the names of the entries for which UsesKMS is true.
	Writes []ResourceWrites
	// PlaintextResources lists the resources that should be encrypted, but that the loaded
	// EncryptionConfiguration writes in plaintext.
	PlaintextResources []string
	// UndatedPlaintextResources lists the resources that should be encrypted, but were written in
	// plaintext either before or after the last reload.
	UndatedPlaintextResources []string
	// PlaintextReadResources lists the resources that should be encrypted, but of which the API server
	// has just read a plaintext object. Only Measure sets it.
	PlaintextReadResources []string
	// OmitsSecrets is true if the API server has read a Secret that the loaded EncryptionConfiguration
	// does not cover. After a reload, one scrape cannot show this.
	OmitsSecrets bool
	// IsReloadFailing is true if the API server has recently failed to load a changed
	// EncryptionConfiguration, and has not loaded one since.
	IsReloadFailing bool
	// HasUnattributedPlaintext is true if the API server has written plaintext and does not count
	// writes by resource, as before Kubernetes 1.32.
	HasUnattributedPlaintext bool
	// UnreadableResources lists the resources that the API server failed to decrypt in the last five
	// minutes. A ReadTracker finds more of them than one scrape does.
	UnreadableResources []string
	// UndatedUnreadableResources lists the other resources that it failed to decrypt since it started.
	UndatedUnreadableResources []string
}
