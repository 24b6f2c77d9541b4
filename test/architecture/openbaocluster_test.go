package architecture

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// scopeType holds what all steps of the OpenBaoCluster controller share.
const scopeType = "clusterScope"

// scopeOutputs are the fields of scopeType in which the steps record their results.
var scopeOutputs = []string{"cluster", "requeueAfter"}

// asStep returns the fields of t, or of its element type, if it is scopeType or has a field of that
// type. Otherwise it returns nil.
func asStep(t types.Type) *types.Struct {
	named := asNamed(t)
	if named == nil {
		return nil
	}
	fields, isStruct := named.Underlying().(*types.Struct)
	if !isStruct {
		return nil
	}
	isScope := func(n *types.Named) bool { return n != nil && n.Obj().Name() == scopeType }
	for field := range fields.Fields() {
		if isScope(named) || isScope(asNamed(field.Type())) {
			return fields
		}
	}
	return nil
}

func asNamed(t types.Type) *types.Named {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	named, _ := t.(*types.Named)
	return named
}

// findWrites returns the expressions that node assigns, increments or takes the address of.
func findWrites(node ast.Node) []ast.Expr {
	switch node := node.(type) {
	case *ast.AssignStmt:
		return node.Lhs
	case *ast.IncDecStmt:
		return []ast.Expr{node.X}
	case *ast.UnaryExpr:
		if node.Op == token.AND {
			return []ast.Expr{node.X}
		}
	}
	return nil
}

// findStepField returns the field of a step that an expression such as step.a[i].b is part of, or an
// empty string.
func findStepField(info *types.Info, expr ast.Expr) string {
	switch expr := ast.Unparen(expr).(type) {
	case *ast.StarExpr:
		return findStepField(info, expr.X)
	case *ast.IndexExpr:
		return findStepField(info, expr.X)
	case *ast.SelectorExpr:
		if asStep(info.TypeOf(expr.X)) != nil {
			return expr.Sel.Name
		}
		return findStepField(info, expr.X)
	}
	return ""
}

// findIncompleteSteps describes each place in a package that omits a field when it constructs a
// step, or sets a field later. It also returns the number of constructions.
func (c *typeChecker) findIncompleteSteps(t *testing.T, dir string, names ...string) (problems []string, constructed int) {
	t.Helper()
	files, info := c.check(t, dir, names...)
	for _, file := range files {
		for node := range ast.Preorder(file) {
			for _, write := range findWrites(node) {
				if field := findStepField(info, write); field != "" && !slices.Contains(scopeOutputs, field) {
					problems = append(problems, fmt.Sprintf("%s: %s is set after construction", c.fset.Position(write.Pos()), field))
				}
			}
			if literal, ok := node.(*ast.CompositeLit); ok && asStep(info.TypeOf(literal)) != nil {
				constructed++
				if len(literal.Elts) != asStep(info.TypeOf(literal)).NumFields() {
					problems = append(problems, fmt.Sprintf("%s: a field is missing", c.fset.Position(literal.Pos())))
				}
			}
		}
	}
	return problems, constructed
}

// A field that one step sets and another reads makes their order an unwritten rule.
func TestOpenBaoClusterStepsAreCompleteAtConstruction(t *testing.T) {
	const path = module + "internal/controller/openbaocluster"
	checker := newTypeChecker(t, path)
	p := checker.packages[path]
	problems, constructed := checker.findIncompleteSteps(t, p.Dir, p.GoFiles...)
	if constructed < 2 {
		t.Fatalf("no type contains a %s; update this test", scopeType)
	}
	for _, problem := range problems {
		t.Errorf("%s; return the value, and pass it to the constructor of the step that needs it", problem)
	}
}

func TestIncompleteStepsAreDetected(t *testing.T) {
	const declarations = `package p
type clusterScope struct{ cluster *struct{ Status int }; shared int }
type step struct{ *clusterScope; input struct{ values []int } }
`
	checker := newTypeChecker(t, "errors")
	for code, want := range map[string]int{
		`func (s *step) run() { s.input.values = nil }`:             1,
		`func (s *step) run() { s.input.values[0]++ }`:              1,
		`func (s *step) run() { s.shared = 1 }`:                     1,
		`func load(s *step) { _ = &s.input }`:                       1,
		`func run(sc *clusterScope) { _ = step{clusterScope: sc} }`: 1,
		`func (s *step) run() { s.cluster.Status = 1 }`:             0,
		`func (s *step) run() { v := s.input; v.values = nil }`:     0,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "p.go"), []byte(declarations+code), 0o600); err != nil {
			t.Fatal(err)
		}
		if problems, _ := checker.findIncompleteSteps(t, dir, "p.go"); len(problems) != want {
			t.Errorf("%s: found %q, want %d problems", code, problems, want)
		}
	}
}
