package platforms_test

import (
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/baokms/baokms/internal/testutil/must"
	"github.com/baokms/baokms/internal/testutil/prereq"
	"github.com/baokms/baokms/test/framework/kmstest"
)

func TestUnpackedImagesRunAsRoot(t *testing.T) {
	prereq.RequireRoot(t, "change the root directory and the user")
	for _, image := range []struct {
		name, arch string
		user       uint32
	}{
		{"bao-kms-provider", "amd64", 10001},
		{"bao-kms-provider", "arm64", 10001},
		{"bao-kms-manager", "amd64", 65532},
	} {
		t.Run(image.name+" for "+image.arch, func(t *testing.T) {
			bundle := unpackImage(t, image.name, image.arch)
			root := filepath.Join(bundle, "rootfs")
			assertOnlyRootCanWrite(t, root)
			var container struct {
				Process struct {
					Args []string
					User struct{ UID, GID uint32 }
				}
			}
			must.Succeed(t, json.Unmarshal([]byte(kmstest.ReadFile(t, filepath.Join(bundle, "config.json"))), &container))
			user := container.Process.User
			if user.UID != image.user || user.GID != image.user {
				t.Errorf("the container runs as %+v, want %d for both", user, image.user)
			}

			args := slices.Concat(container.Process.Args, []string{"--help"})
			if image.arch == "arm64" {
				run(t, exec.CommandContext(t.Context(), "install", findInstalled(t, "tools/platforms/qemu-aarch64-static"), root+"/qemu"))
				args = slices.Insert(args, 0, "/qemu")
			}
			cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
			cmd.Dir, cmd.Env = "/", []string{}
			cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root, Credential: &syscall.Credential{Uid: user.UID, Gid: user.GID}}
			if out := run(t, cmd); !strings.Contains(out, image.name) {
				t.Errorf("the help does not name %s:\n%s", image.name, out)
			}
		})
	}
}

// unpackImage returns the directory of an OCI runtime bundle. umoci cannot choose among the
// architectures of an image, so skopeo selects one first.
func unpackImage(t *testing.T, name, arch string) string {
	t.Helper()
	dir, tools := t.TempDir(), findInstalled(t, "tools/registry")
	archive := filepath.Join(buildCandidate(t), name+"-"+candidateVersion+"-image.tar")
	layout, bundle := filepath.Join(dir, "layout")+":image", filepath.Join(dir, "bundle")
	skopeo := exec.CommandContext(t.Context(), tools+"/usr/bin/skopeo", "--insecure-policy", "--override-arch", arch,
		"copy", "--preserve-digests", "oci-archive:"+archive, "oci:"+layout)
	skopeo.Env = append(os.Environ(), "LD_LIBRARY_PATH="+tools+"/usr/lib/x86_64-linux-gnu:"+tools+"/lib/x86_64-linux-gnu")
	run(t, skopeo)
	// The umask shows whether the image leaves the mode of a directory to the tool that unpacks it.
	run(t, exec.CommandContext(t.Context(), "sh", "-c", `umask 077; exec "$@"`, "sh",
		findInstalled(t, "tools/platforms/umoci"), "unpack", "--image", layout, bundle))
	return bundle
}

func assertOnlyRootCanWrite(t *testing.T, root string) {
	t.Helper()
	must.Succeed(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Type() == fs.ModeSymlink {
			return err
		}
		var stat syscall.Stat_t
		if err := syscall.Stat(path, &stat); err != nil {
			return err
		}
		if stat.Uid != 0 || stat.Mode&0o022 != 0 {
			t.Errorf("%s has the owner %d and the mode %o, want only root to write it", path, stat.Uid, stat.Mode)
		}
		return nil
	}))
}
