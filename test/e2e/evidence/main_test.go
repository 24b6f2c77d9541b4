// Package evidence compares the verdicts of the evidence command with the raw bytes in etcd.
package evidence

import (
	"testing"

	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 2) }
