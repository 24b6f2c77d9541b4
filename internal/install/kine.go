package install

import (
	"cmp"
	"context"
	"fmt"

	"github.com/baokms/baokms/internal/evidence"
)

// kineDatabase is the datastore of an API server that uses SQLite, PostgreSQL or MySQL. It has no
// quota, and its old values can be removed only while every server is stopped.
type kineDatabase struct {
	source evidence.Server
	prefix string
}

func (d *kineDatabase) listMembers() []string { return []string{d.source.String()} }

func (d *kineDatabase) scanMember(ctx context.Context, _ string, options evidence.Options) (evidence.Evidence, error) {
	options.Prefix = cmp.Or(d.prefix, "/registry")
	scan, err := d.source.Scan(ctx, options)
	if err != nil {
		return evidence.Evidence{}, fmt.Errorf("scanning the database: %w", err)
	}
	return scan, nil
}

func (*kineDatabase) Close() error { return nil }

// sqliteFile is the path of a database that is scanned in place.
type sqliteFile string

func (f sqliteFile) String() string { return string(f) }

func (f sqliteFile) Scan(ctx context.Context, options evidence.Options) (evidence.Evidence, error) {
	return evidence.ScanPath(ctx, string(f), options)
}
