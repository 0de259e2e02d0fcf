// Blanks out the tests that are not [Conformance], and the declarations that only they use, such as the cloud SDKs.
// Line numbers are preserved.
package main

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

type file struct {
	path, pkg string
	src       []byte
	ast       *ast.File
	imports   map[string]string
	used      map[string]bool
	add       map[int]string
}
type decl struct {
	f    *file
	n    ast.Decl
	live bool
}

var set = token.NewFileSet()
var byName = map[string][]*decl{}
var gone = map[ast.Node]bool{}
var spec = regexp.MustCompile(`\b(It|\w*Describe|Context)\(`)

func at(p token.Pos) int               { return set.Position(p).Offset }
func (f *file) text(n ast.Node) []byte { return f.src[at(n.Pos()):at(n.End())] }
func (f *file) wanted(n ast.Node) bool { return bytes.Contains(f.text(n), []byte("ConformanceIt(")) }
func (f *file) blank(n ast.Node) {
	gone[n] = true
	t := f.text(n)
	for i := range t {
		if t[i] != '\n' {
			t[i] = ' '
		}
	}
}
func use(name string) {
	for _, d := range byName[name] {
		mark(d)
	}
}
func mark(d *decl) {
	if d.live {
		return
	}
	d.live = true
	use(d.f.pkg + ".init")
	ast.Inspect(d.n, func(n ast.Node) bool {
		switch x := n.(type) {
		case *ast.SelectorExpr:
			if i, ok := x.X.(*ast.Ident); ok && i.Obj == nil && d.f.imports[i.Name] != "" {
				d.f.used[i.Name] = true
				use(d.f.imports[i.Name] + "." + x.Sel.Name)
				return false
			}
		case *ast.Ident:
			use(d.f.pkg + "." + x.Name)
		}
		return !gone[n]
	})
}
func name(i *ast.ImportSpec) string {
	if i.Name != nil {
		return i.Name.Name
	}
	return strings.TrimPrefix(strings.TrimSuffix(filepath.Base(strings.TrimSuffix(strings.Trim(i.Path.Value, `"`), "/v2")), ".v2"), "go-")
}
func main() {
	var files []*file
	var all, roots []*decl
	for _, dir := range os.Args[1:] {
		pkg := strings.TrimPrefix("k8s.io/kubernetes/"+dir, "k8s.io/kubernetes/vendor/")
		paths, _ := filepath.Glob(dir + "/*.go")
		for _, p := range paths {
			if strings.HasSuffix(p, "_test.go") {
				continue
			}
			f := &file{path: p, pkg: pkg, imports: map[string]string{}, used: map[string]bool{}, add: map[int]string{}}
			f.src, _ = os.ReadFile(p)
			f.ast, _ = parser.ParseFile(set, p, f.src, 0)
			files = append(files, f)
			for _, i := range f.ast.Imports {
				f.imports[name(i)] = strings.Trim(i.Path.Value, `"`)
			}
			for _, n := range f.ast.Decls {
				d := &decl{f: f, n: n}
				var names []*ast.Ident
				switch x := n.(type) {
				case *ast.FuncDecl:
					id := x.Name
					if x.Recv != nil {
						ast.Inspect(x.Recv.List[0].Type, func(n ast.Node) bool {
							if i, ok := n.(*ast.Ident); ok {
								id = i
							}
							return true
						})
					}
					names = append(names, id)
				case *ast.GenDecl:
					if x.Tok == token.IMPORT {
						continue
					}
					for _, s := range x.Specs {
						if t, ok := s.(*ast.TypeSpec); ok {
							names = append(names, t.Name)
						} else {
							names = append(names, s.(*ast.ValueSpec).Names...)
						}
					}
				}
				all = append(all, d)
				for _, i := range names {
					if i.Name != "_" {
						byName[pkg+"."+i.Name] = append(byName[pkg+"."+i.Name], d)
					}
				}
				if f.wanted(n) || p == "test/e2e/e2e.go" {
					roots = append(roots, d)
				}
				ast.Inspect(n, func(n ast.Node) bool {
					if n == nil || gone[n] {
						return false
					}
					b, ok := n.(*ast.BlockStmt)
					if !ok || !f.wanted(b) {
						return !ok
					}
					for _, s := range b.List {
						keep := func(i *ast.Ident) {
							if i.Name != "_" {
								f.add[at(s.End())] += "; _ = " + i.Name
							}
						}
						switch x := s.(type) {
						case *ast.AssignStmt:
							if x.Tok == token.DEFINE {
								for _, l := range x.Lhs {
									keep(l.(*ast.Ident))
								}
							}
						case *ast.DeclStmt:
							if g := x.Decl.(*ast.GenDecl); g.Tok == token.VAR {
								for _, v := range g.Specs {
									for _, i := range v.(*ast.ValueSpec).Names {
										keep(i)
									}
								}
							}
						default:
							if !f.wanted(s) && spec.Match(f.text(s)) && bytes.Contains(f.text(s), []byte("ginkgo.It(")) {
								f.blank(s)
							}
						}
					}
					return true
				})
			}
		}
	}
	for _, d := range roots {
		mark(d)
	}
	for _, d := range all {
		if !d.live {
			d.f.blank(d.n)
		}
	}
	for _, f := range files {
		for _, n := range f.ast.Decls {
			if g, ok := n.(*ast.GenDecl); ok && g.Tok == token.IMPORT {
				for _, s := range g.Specs {
					if !f.used[name(s.(*ast.ImportSpec))] {
						if g.Lparen.IsValid() {
							f.blank(s)
						} else {
							f.blank(g)
						}
					}
				}
			}
		}
		var out []byte
		for i, c := range f.src {
			out = append(append(out, f.add[i]...), c)
		}
		os.WriteFile(f.path, out, 0o644)
	}
}
