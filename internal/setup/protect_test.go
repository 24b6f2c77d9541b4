package setup

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
)

// requireUntouched requires init to reject the named file without changing the directory.
func requireUntouched(t *testing.T, o Options, name string) {
	t.Helper()
	before := readTree(t, o.Dir)
	if problems := requireFlagProblems(t, o); problems[filepath.Join(o.Dir, name)].Text == "" {
		t.Errorf("got %v, want a problem with %s", problems, name)
	}
	if !maps.Equal(readTree(t, o.Dir), before) {
		t.Error("the rejected run changed files")
	}
}

func TestEncryptedFilesAreNeitherReplacedNorBundled(t *testing.T) {
	formats := map[string]string{
		"ansible-vault": "$ANSIBLE_VAULT;1.1;AES256\n6162636465660a\n",
		"SOPS":          "{\n\t\"data\": \"ENC[AES256_GCM,data:YWJj,iv:YQ==,tag:Yg==,type:str]\",\n\t\"sops\": {}\n}\n",
		"git-crypt":     "\x00GITCRYPT\x00\x9f\x01abc",
		"age":           "-----BEGIN AGE ENCRYPTED FILE-----\nYWJj\n-----END AGE ENCRYPTED FILE-----\n",
	}
	cert := minimalOptions(t, "cp-1")
	for name, o := range map[string]Options{
		"cp-1.tar": cert, clientCAKeyFile: cert, credentialFile("cp-1", keyFile): cert, credentialFile("cp-1", certFile): cert,
		credentialFile("cp-1", secretIDFile): withSecretID(cert), credentialFile(anyNode, jwtFile): exampleOptions(),
		migrateFromFile: onTalos(cert), talosConfigFile: onTalos(cert),
	} {
		o.Dir = t.TempDir()
		runInit(t, o)
		o.Nodes = append(o.Nodes, "cp-2")
		for format, content := range formats {
			t.Run(name+" "+format, func(t *testing.T) {
				writeFile(t, filepath.Join(o.Dir, name), content)
				requireUntouched(t, o, name)
			})
		}
	}
}

func TestSecretsAreNotWrittenToTrackedFiles(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		prereq.Missing(t, "git is not in PATH")
	}
	o := minimalOptions(t, "cp-1")
	git := func(args ...string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "git", append([]string{"-C", filepath.Dir(o.Dir)}, args...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("git %q: %v\n%s", args, err, out)
		}
		return string(out)
	}
	runInit(t, o)
	git("init")
	git("add", "--all")
	o.Nodes = []string{"cp-2"}
	runInit(t, o)

	path := filepath.Join(o.Dir, "cp-1.tar")
	writeFile(t, path, "encrypted")
	git("add", "--force", path)
	must.Succeed(t, os.Remove(path))
	requireUntouched(t, o, "cp-1.tar")

	// A filter, such as git-crypt's, encrypts the file when Git reads it.
	attributes := filepath.Join(filepath.Dir(o.Dir), ".gitattributes")
	writeFile(t, attributes, "*.tar filter=git-crypt\n")
	runInit(t, o)
	must.Succeed(t, os.Remove(attributes))
	must.Succeed(t, os.Remove(path))

	git("rm", "--cached", path)
	runInit(t, o)
	git("add", "--all")
	if staged := git("diff", "--cached", "--text"); strings.Contains(staged, "PRIVATE KEY") {
		t.Error("Git would commit a private key")
	}
}
