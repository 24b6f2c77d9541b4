// Package must stops a test at an error that its setup does not expect.
package must

import "testing"

// Succeed fails the test immediately if err is not nil.
func Succeed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Value returns value, and panics if err is not nil. Use it for calls that fail only if the test
// itself is wrong, such as encoding a constant.
func Value[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
