package files

import "os"

// isMountedSecret returns false, because the kubelet does not run on macOS.
func isMountedSecret(*os.File) bool { return false }
