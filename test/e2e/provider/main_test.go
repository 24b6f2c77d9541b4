// Package provider runs the slow scenarios of the provider that involve no manager. The fast ones are
// in test/integration/provider.
package provider

import (
	"testing"

	"github.com/baokms/baokms/test/framework/testenv"
)

func TestMain(m *testing.M) { testenv.Main(m, 4) }
