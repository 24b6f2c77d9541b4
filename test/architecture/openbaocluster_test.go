package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// parseOpenBaoCluster returns the files of the OpenBaoCluster controller, without its tests.
func parseOpenBaoCluster(t *testing.T) (*token.FileSet, []*ast.File) {
	t.Helper()
	paths, err := filepath.Glob("../../internal/controller/openbaocluster/*.go")
	if err != nil || len(paths) == 0 {
		t.Fatalf("found no source files (error: %v)", err)
	}
	positions := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return positions, files
}

// findNodes returns the nodes of type N in the given syntax trees.
func findNodes[N, Root ast.Node](roots ...Root) []N {
	var found []N
	for _, root := range roots {
		for node := range ast.Preorder(root) {
			if match, ok := node.(N); ok {
				found = append(found, match)
			}
		}
	}
	return found
}

// selectorPath returns the names in an expression such as *a.b[i].c, which are a, b and c. It
// returns nil unless the expression starts with a name.
func selectorPath(expr ast.Expr) []string {
	switch expr := expr.(type) {
	case *ast.Ident:
		return []string{expr.Name}
	case *ast.StarExpr:
		return selectorPath(expr.X)
	case *ast.IndexExpr:
		return selectorPath(expr.X)
	case *ast.SelectorExpr:
		if path := selectorPath(expr.X); path != nil {
			return append(path, expr.Sel.Name)
		}
	}
	return nil
}

// typeName returns the name of a type or of a pointer's element type.
func typeName(expr ast.Expr) string { return strings.Join(selectorPath(expr), ".") }

// findWrites returns the expressions that body assigns, increments or takes the address of.
func findWrites(body *ast.BlockStmt) []ast.Expr {
	var writes []ast.Expr
	for node := range ast.Preorder(body) {
		switch node := node.(type) {
		case *ast.AssignStmt:
			writes = append(writes, node.Lhs...)
		case *ast.IncDecStmt:
			writes = append(writes, node.X)
		case *ast.UnaryExpr:
			if node.Op == token.AND {
				writes = append(writes, node.X)
			}
		}
	}
	return writes
}

// A field that one method sets and another reads makes the order of their calls an unwritten rule.
func TestOpenBaoClusterMethodsDoNotSetFields(t *testing.T) {
	longLivedTypes := []string{"Reconciler", "tokenSource"}
	outputs := []string{"cluster", "requeueAfter"}
	positions, files := parseOpenBaoCluster(t)
	for _, method := range findNodes[*ast.FuncDecl](files...) {
		if method.Recv == nil {
			continue
		}
		receiver := method.Recv.List[0]
		if len(receiver.Names) == 0 || slices.Contains(longLivedTypes, typeName(receiver.Type)) {
			continue
		}
		for _, write := range findWrites(method.Body) {
			if path := selectorPath(write); len(path) > 1 && path[0] == receiver.Names[0].Name && !slices.Contains(outputs, path[1]) {
				t.Errorf("%s: %s sets %s; return the value, and pass it to the step that needs it",
					positions.Position(write.Pos()), method.Name, strings.Join(path, "."))
			}
		}
	}
}

// A step is a struct that embeds clusterScope.
func TestOpenBaoClusterStepsAreConstructedWithAllFields(t *testing.T) {
	const scope = "clusterScope"
	positions, files := parseOpenBaoCluster(t)
	fieldCounts := map[string]int{}
	for _, spec := range findNodes[*ast.TypeSpec](files...) {
		structType, ok := spec.Type.(*ast.StructType)
		if !ok {
			continue
		}
		isStep := slices.ContainsFunc(structType.Fields.List, func(field *ast.Field) bool { return typeName(field.Type) == scope })
		if isStep || spec.Name.Name == scope {
			fieldCounts[spec.Name.Name] = structType.Fields.NumFields()
		}
	}
	if len(fieldCounts) < 2 {
		t.Fatalf("no type embeds %s; update this test", scope)
	}
	for _, literal := range findNodes[*ast.CompositeLit](files...) {
		name := typeName(literal.Type)
		if want, isStep := fieldCounts[name]; isStep && len(literal.Elts) != want {
			t.Errorf("%s: %s is constructed with %d of its %d fields", positions.Position(literal.Pos()), name, len(literal.Elts), want)
		}
	}
}
