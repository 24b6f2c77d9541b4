package snapshot

import (
	"context"
	"errors"
	"io"
)

// Store holds files by slash-separated name. Its errors wrap fs.ErrNotExist for a missing file, and
// otherwise ErrStoreUnavailable, ErrStoreAccessDenied or ErrStoreFull.
type Store interface {
	// List returns the names of the files in the cluster ID folders, and possibly others.
	List(ctx context.Context) ([]string, error)
	// Get copies a file to w.
	Get(ctx context.Context, name string, w io.Writer) error
	// Put durably stores size bytes from r. The file becomes visible only when it is complete.
	Put(ctx context.Context, name string, r io.Reader, size int64) error
	// Delete removes a file. It succeeds if the file does not exist.
	Delete(ctx context.Context, name string) error
}

// StoreOptions selects a directory or an S3 bucket.
type StoreOptions struct {
	Dir string
	S3  S3Options
}

// Open returns the store. It does not check that the store is reachable.
func (o StoreOptions) Open() (Store, error) {
	switch {
	case (o.Dir == "") == (o.S3.Bucket == ""):
		return nil, errors.New("exactly one of a directory and an S3 bucket is required")
	case o.Dir != "":
		return directoryStore(o.Dir), nil
	}
	return newS3Store(o.S3)
}
