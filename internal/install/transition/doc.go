// Package transition decides how one API server moves from its current EncryptionConfiguration to
// another one. It performs no I/O. See docs/design/install.md.
//
// Every change has the same order: add the keys of the goal for reading, write with the goal's first
// key, rewrite the stored objects, and remove the other keys. If each node follows Decide, and at most
// one node at a time performs a step that needs the lock, then:
//
//   - No API server starts to write what another one cannot read.
//   - No API server stops reading what is stored, or what another one writes.
//   - Plaintext is accepted again, a resource is decrypted or a key is lost only on request.
package transition
