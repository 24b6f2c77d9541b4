package openbao

// Operation is a request type and the value of the "operation" metric label (docs/operate.md).
type Operation string

// The complete set of operations reported to an Observer.
const (
	JWTLogin         Operation = "jwt_login"
	CertLogin        Operation = "cert_login"
	AppRoleLogin     Operation = "approle_login"
	TokenRenewSelf   Operation = "token_renew_self"
	MetadataRead     Operation = "transit_metadata_read"
	UpsertRead       Operation = "transit_disable_upsert_read"
	Encrypt          Operation = "transit_encrypt"
	Decrypt          Operation = "transit_decrypt"
	CapabilitiesSelf Operation = "capabilities_self"
)

// These operations are sent to a single address and are not reported to the Observer.
const (
	MountRead  Operation = "mount_read"
	healthRead Operation = "health"
)

// Response size limits (docs/design/openbao.md).
const (
	maxErrorBytes    = 64 << 10
	maxMetadataBytes = 4 << 20
	maxResponseBytes = 256 << 10
)

// Description returns a verb phrase for error messages, such as "log in to OpenBao".
func (o Operation) Description() string {
	if o.isLogin() {
		return "log in to OpenBao"
	}
	switch o {
	case TokenRenewSelf:
		return "renew the OpenBao token"
	case MetadataRead:
		return "read the Transit key's metadata"
	case UpsertRead:
		return "read the Transit mount's disable_upsert"
	case Encrypt:
		return "encrypt with Transit"
	case Decrypt:
		return "decrypt with Transit"
	case CapabilitiesSelf:
		return "read the token's capabilities"
	case MountRead:
		return "read the Transit mount's accessor"
	case healthRead:
		return "check OpenBao health"
	}
	return "call OpenBao"
}

func (o Operation) isLogin() bool { return o == JWTLogin || o == CertLogin || o == AppRoleLogin }

// responseLimit returns the maximum size of a successful response in bytes.
func (o Operation) responseLimit() int64 {
	if o == MetadataRead {
		return maxMetadataBytes
	}
	return maxResponseBytes
}
