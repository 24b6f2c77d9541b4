// Package encryptionconfig parses kube-apiserver's EncryptionConfiguration and looks up the
// providers of a resource. It is the only parser of that format in this module. The provider links
// it, so it imports no Kubernetes package. Its errors never quote the file, which can contain keys.
//
// Parse accepts the same files as LoadEncryptionConfig in
// k8s.io/apiserver/pkg/server/options/encryptionconfig, and the tests compare the two. Two of that
// loader's rules depend on API server flags, which the file does not show. Parse assumes the
// permissive setting for both, so that it accepts the file whatever the flags are:
//
//   - KMS v1 providers are accepted, although they require --feature-gates=KMSv1=true.
//   - A KMS v1 provider may repeat a name, although --encryption-provider-config-automatic-reload
//     forbids this. Config.SupportsReload applies that rule.
//
// Kubernetes 1.29 and 1.30 ignore unknown and repeated fields. Parse rejects them like later
// versions, because such a file prevents the API server from starting after an upgrade.
//
// The remaining differences do not affect files that people or tools write:
//
//   - Parse rejects the version __internal, which the loader decodes by accident.
//   - Parse limits the expansion of YAML aliases by size, and the loader by ratio.
//   - The loader uses version 2 of the YAML library. Parse uses version 3, which the provider
//     already links and which reports line numbers, and applies the older rules for scalars,
//     merge keys and tabs. It still ignores the non-specific tag "!", allows a tab between an
//     explicit key indicator and a comment, and can reject a syntax error directly after the first
//     document.
package encryptionconfig
