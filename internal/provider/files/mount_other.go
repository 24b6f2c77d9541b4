//go:build !linux

package files

import "os"

// isMountedSecret returns false. Only the kubectl plugin runs on other systems, outside any pod.
func isMountedSecret(*os.File) bool { return false }
