// Package verdicts puts a real cluster into broken and healthy states, and compares the verdict of
// every command with an oracle that uses none of the product's assessments: after a reboot, every node
// must read and write Secrets, and etcd must not contain their plaintext.
//
// In a broken state, the test then performs only the steps that the commands advise, and asks the
// oracle again.
package verdicts

import (
	"testing"

	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 4) }
