//go:build !linux

package drill

import (
	"errors"
	"os/exec"
)

func startWithoutConnections(*exec.Cmd) error {
	return errors.New("restore drills require Linux")
}
