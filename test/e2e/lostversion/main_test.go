// Package lostversion restores OpenBao to a state before a rotation, and recovers the cluster with
// the commands of docs/lost-key-version.md.
//
// The tests do not trust the guide's output. A new API server must return the last acknowledged value
// of every object, except for exactly those that the guide reports as lost or older.
package lostversion

import (
	"testing"

	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 4) }
