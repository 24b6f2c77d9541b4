// Command seal-plugin is an OpenBao KMS plugin for the tests. It uses the same plugin protocol as the
// cloud KMS plugins, but wraps data with a static key, so it needs no external service.
package main

import (
	"github.com/openbao/go-kms-wrapping/plugin/v2"
	wrapping "github.com/openbao/go-kms-wrapping/v2"
	"github.com/openbao/go-kms-wrapping/wrappers/static/v2"
)

func main() {
	plugin.Serve(&plugin.ServeOpts{
		WrapperFactoryFunc: func() wrapping.Wrapper { return static.NewWrapper() },
	})
}
