package setup

import (
	"bytes"
	"encoding/pem"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/baokms/baokms/internal/apiserver/encryptionconfig"
	"github.com/baokms/baokms/internal/bundle"
)

// Users encrypt the secret files in place, with tools such as ansible-vault, SOPS and git-crypt.
// The checks in this file recognize the expected content instead of each tool's format.

// tokenSyntax matches a JWT or a SecretID. Both are a single word.
var tokenSyntax = regexp.MustCompile(`^\s*[[:graph:]]*\s*$`)

// hasExpectedContent reports whether content can be the plaintext of the output directory's file.
func hasExpectedContent(name string, content []byte) bool {
	switch base := path.Base(name); {
	case path.Ext(name) == ".tar":
		_, err := bundle.Read(bytes.NewReader(content))
		return err == nil
	case name == clientCAFile, name == clientCAKeyFile, base == certFile, base == keyFile, base == listenerCertFile, base == listenerKeyFile:
		block, _ := pem.Decode(content)
		return block != nil && (block.Type == "CERTIFICATE" || block.Type == "EC PARAMETERS" || strings.HasSuffix(block.Type, " KEY"))
	case base == jwtFile, base == secretIDFile:
		return tokenSyntax.Match(content)
	case name == migrateFromFile:
		_, err := encryptionconfig.Parse(content)
		return err == nil
	case name == talosConfigFile:
		documents, err := parseTalosDocuments(content)
		return err == nil && isTalosControlPlane(documents)
	}
	return true
}

// checkContent rejects a file that init would otherwise replace, or copy into a bundle, although it
// is encrypted or damaged.
func (d *directory) checkContent(name string, content []byte) error {
	if hasExpectedContent(name, content) {
		return nil
	}
	fix := "decrypt it, or restore it from a backup"
	if path.Ext(name) == ".tar" {
		fix = "move it to another directory (with 'git mv' if Git tracks it), and run init again to write a new bundle. See " +
			docsURL + "install/init.md#keep-the-directory-in-git"
	}
	return newFileError(d.join(name), "is encrypted or damaged, and init does not overwrite it", fix)
}

// checkWritable rejects files that would replace other content, and secrets that the next commit
// would publish.
func (d *directory) checkWritable(files []file) error {
	tracked := d.listTrackedFiles()
	for _, f := range files {
		existing, err := os.ReadFile(d.join(f.name))
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case bytes.Equal(existing, f.content):
			continue
		default:
			if err := d.checkContent(f.name, existing); err != nil {
				return err
			}
		}
		if f.mode == 0o600 && slices.Contains(tracked, f.name) {
			return newFileError(d.join(f.name), "is tracked by Git, so the next commit would contain its secret in plaintext",
				"run 'git rm --cached "+shellQuote(d.join(f.name))+"', and commit only encrypted copies under another path")
		}
	}
	return nil
}

// listTrackedFiles returns the files that Git commits as they are, regardless of .gitignore. It
// omits those with a filter, such as git-crypt's, and returns nothing outside a repository.
func (d *directory) listTrackedFiles() []string {
	names, err := exec.Command("git", "-C", d.path, "ls-files", "-z", "--", ":(attr:!filter)").Output()
	if err != nil {
		return nil
	}
	return strings.Split(string(names), "\x00")
}
