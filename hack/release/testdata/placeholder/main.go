// Command placeholder replaces the released binaries in tests that package several platforms,
// because cross-compiling the manager takes minutes.
package main

func main() {}
