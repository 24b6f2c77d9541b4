// Package docs embeds guides whose commands the tests and demos run.
package docs

import _ "embed"

// Install is the content of install/manual.md.
//
//go:embed install/manual.md
var Install string

// Migrate is the content of install/migrate.md.
//
//go:embed install/migrate.md
var Migrate string

// MigrateKey is the content of migrate-key.md.
//
//go:embed migrate-key.md
var MigrateKey string

// LostKeyVersion is the content of lost-key-version.md.
//
//go:embed lost-key-version.md
var LostKeyVersion string

// Init is the content of install/init.md.
//
//go:embed install/init.md
var Init string
