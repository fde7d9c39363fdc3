// Package inputs finds and hashes the files on which the result of a check depends, so that .ci/run and the mutation
// tests can skip a check that has passed with the same files.
//
// A check names its inputs with selectors, whose paths are relative to the root of the repository:
//
//	build:DIR   what the package in DIR and the packages that it imports are compiled from
//	test:DIR    the same for the package's tests, with the other files of its folder, and what the tests can read elsewhere
//	nontest:DIR every file in or below DIR that is not a test
//	*.go        every file with that suffix
//	PATH        a file, or every file in or below a folder
//
// A missing input would hide a failure, whereas a surplus one only repeats a check, so every doubt adds files. In
// particular, a test is taken to read whatever a string in its source can lead to that begins with "..".
//
// A program that a test builds cannot be derived from the source, so the check must select it as well.
package inputs

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"go/build"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// modulePath is the import path of the root. The repository's other modules are named after their folders too.
const modulePath = "github.com/hengedb/henge"

// parentPath matches a path that leaves the working directory, and the end of its string literal. It omits the opening
// quote, because the search is many times faster if the expression begins with fixed text.
var parentPath = regexp.MustCompile("(\\.\\.(?:/[^\"`\n]*)?)[\"`]")

// Tree is a working tree. It reads the imports of each package only once, and is not safe for concurrent use.
type Tree struct {
	root     string
	files    []string // relative to root, with slashes
	packages map[string]*build.Package
	sums     map[fileVersion][sha256.Size]byte
}

type fileVersion struct {
	name             string
	size, modifiedAt int64
}

// Load lists the files of the git working tree at root, including the new ones that are not ignored.
func Load(ctx context.Context, root string) (*Tree, error) {
	cmd := exec.CommandContext(ctx, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	cmd.Dir = root
	cmd.Stderr = os.Stderr
	listing, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the files of %s with git: %w", root, err)
	}

	// Git also lists a deleted file until its removal is staged.
	files := strings.FieldsFunc(string(listing), func(r rune) bool { return r == 0 })
	files = slices.DeleteFunc(files, func(file string) bool {
		_, err := os.Lstat(filepath.Join(root, file))
		return errors.Is(err, fs.ErrNotExist)
	})
	return newTree(root, files), nil
}

func newTree(root string, files []string) *Tree {
	return &Tree{root: root, files: files, packages: make(map[string]*build.Package), sums: make(map[fileVersion][sha256.Size]byte)}
}

// Select returns the sorted files that the selectors name. One that matches nothing is an error, because its files have
// probably moved.
func (t *Tree) Select(selectors ...string) ([]string, error) {
	var all []string
	for _, selector := range selectors {
		files, err := t.selectOne(selector)
		if err != nil {
			return nil, fmt.Errorf("select %s: %w", selector, err)
		}
		if len(files) == 0 {
			return nil, fmt.Errorf("select %s: no file matches", selector)
		}
		all = append(all, files...)
	}

	slices.Sort(all)
	return slices.Compact(all), nil
}

func (t *Tree) selectOne(selector string) ([]string, error) {
	if suffix, ok := strings.CutPrefix(selector, "*"); ok {
		return t.filter(func(file string) bool { return strings.HasSuffix(file, suffix) }), nil
	}

	kind, dir, hasKind := strings.Cut(selector, ":")
	if !hasKind {
		return t.below(path.Clean(selector)), nil
	}

	dir = path.Clean(dir)
	switch kind {
	case "build":
		return t.linkedFiles([]string{path.Join(modulePath, dir)})
	case "nontest":
		return slices.DeleteFunc(t.below(dir), isTest), nil
	case "test":
		own, err := t.TestFiles(dir)
		if err != nil {
			return nil, err
		}
		outside, err := t.outsideFiles(dir)
		return slices.Concat(own, outside), err
	}
	return nil, fmt.Errorf("unknown kind %q: want build, test or nontest", kind)
}

// TestFiles returns what the test binary of the package in dir is compiled from, and the files of its folder and its
// testdata. Unlike the selector "test:", it leaves out what the tests read elsewhere.
func (t *Tree) TestFiles(dir string) ([]string, error) {
	dir = path.Clean(dir)
	pkg, err := t.load(dir)
	if err != nil {
		return nil, err
	}

	linked, err := t.linkedFiles(slices.Concat(pkg.Imports, pkg.TestImports, pkg.XTestImports))
	embedded := t.embeddedFiles(dir, slices.Concat(pkg.EmbedPatterns, pkg.TestEmbedPatterns, pkg.XTestEmbedPatterns))
	own := t.below(path.Join(dir, "*"))
	return slices.Concat(linked, embedded, own, t.below(path.Join(dir, "testdata"))), err
}

// linkedFiles returns the source files and the embedded files of the given packages, and of all that they import. The
// other modules are fixed by go.sum.
func (t *Tree) linkedFiles(imports []string) (files []string, err error) {
	visited := make(map[string]bool)
	for queue := slices.Clone(imports); len(queue) > 0; queue = queue[1:] {
		rest, isOwn := strings.CutPrefix(queue[0]+"/", modulePath+"/")
		dir := path.Clean(rest)
		if !isOwn || visited[dir] {
			continue
		}
		visited[dir] = true

		pkg, err := t.load(dir)
		if err != nil {
			return nil, err
		}
		queue = append(queue, pkg.Imports...)

		sources := slices.Concat(pkg.GoFiles, pkg.CgoFiles, pkg.CFiles, pkg.HFiles, pkg.SFiles, pkg.SysoFiles)
		for _, name := range sources {
			files = append(files, path.Join(dir, name))
		}
		files = append(files, t.embeddedFiles(dir, pkg.EmbedPatterns)...)
	}
	return files, nil
}

func (t *Tree) embeddedFiles(dir string, patterns []string) (files []string) {
	for _, pattern := range patterns {
		// A wildcard can match folders too, so take all that is beside it.
		pattern = path.Join(dir, strings.TrimPrefix(pattern, "all:"))
		for strings.ContainsAny(pattern, "*?[") {
			pattern = path.Dir(pattern)
		}
		files = append(files, t.below(pattern)...)
	}
	return files
}

// outsideFiles returns what the tests of the package in dir can read through the relative paths in their source.
func (t *Tree) outsideFiles(dir string) ([]string, error) {
	pkg, err := t.load(dir)
	if err != nil {
		return nil, err
	}

	targets := make(map[string]bool)
	for _, name := range slices.Concat(pkg.TestGoFiles, pkg.XTestGoFiles) {
		source, err := os.ReadFile(filepath.Join(pkg.Dir, name))
		if err != nil {
			return nil, err
		}
		for _, match := range parentPath.FindAllSubmatchIndex(source, -1) {
			if before := source[match[0]-1]; before == '"' || before == '`' {
				targets[string(source[match[2]:match[3]])] = true
			}
		}
	}

	var files []string
	for target := range targets {
		found := t.below(path.Join(dir, target))

		// The literal is only a part of the path, as in filepath.Join("..", "..", name), so it can lead anywhere.
		if target == ".." || len(found) == 0 {
			found = t.below(".")
		}

		// Tests read other tests only by name, or else run at the default level, for which every file is an input.
		if !strings.HasSuffix(target, "_test.go") {
			found = slices.DeleteFunc(found, isTest)
		}
		files = append(files, found...)
	}
	return files, nil
}

// load reads the package in dir with the files of all platforms and build tags.
func (t *Tree) load(dir string) (*build.Package, error) {
	if pkg, ok := t.packages[dir]; ok {
		return pkg, nil
	}

	config := build.Default
	config.UseAllFiles = true
	config.CgoEnabled = true
	pkg, err := config.ImportDir(filepath.Join(t.root, dir), 0)
	if err != nil {
		return nil, err
	}

	t.packages[dir] = pkg
	return pkg, nil
}

// below returns the files that match a pattern of path.Match, or that are in or below the folder that it names.
func (t *Tree) below(pattern string) []string {
	folder := pattern + "/"
	return t.filter(func(file string) bool {
		matches, _ := path.Match(pattern, file) // a malformed pattern matches nothing
		return matches || pattern == "." || strings.HasPrefix(file, folder)
	})
}

func (t *Tree) filter(keep func(file string) bool) []string {
	return slices.DeleteFunc(slices.Clone(t.files), func(file string) bool { return !keep(file) })
}

// isTest reports whether only the tests of a file's own package use it. That is not so for testdata in general, where
// the clients of several languages share their cases.
func isTest(file string) bool {
	return strings.HasSuffix(file, "_test.go") || strings.HasPrefix(file, "jepsen/mutants/")
}

// Hash returns a hash of the names, modes and current contents of the files, and of the settings under which a check runs. The order of
// the files does not matter.
func (t *Tree) Hash(files []string, settings ...string) (string, error) {
	text := fmt.Appendf(nil, "%q\n", settings)
	for _, file := range slices.Compact(slices.Sorted(slices.Values(files))) {
		description, err := t.describeFile(file)
		if err != nil {
			return "", err
		}
		text = append(text, description...)
	}
	return fmt.Sprintf("%.16x", sha256.Sum256(text)), nil
}

// describeFile returns a line with all that git tracks of a file. It reads the file again only if its size or time has
// changed, because most files are inputs of many checks.
func (t *Tree) describeFile(file string) (string, error) {
	name := filepath.Join(t.root, file)
	info, err := os.Stat(name)
	if err != nil {
		return "", err
	}

	version := fileVersion{file, info.Size(), info.ModTime().UnixNano()}
	if _, ok := t.sums[version]; !ok {
		content, err := os.ReadFile(name)
		if err != nil {
			return "", err
		}
		t.sums[version] = sha256.Sum256(content)
	}

	isExecutable := info.Mode()&0o100 != 0
	return fmt.Sprintf("%x %t %q\n", t.sums[version], isExecutable, file), nil
}
