package config

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"github.com/hengedb/henge/internal/textfile"
)

// Prefix is the prefix of the environment variables that set flags.
const Prefix = "HENGE_"

// FileFlag is the flag that holds the path of the YAML configuration file.
const FileFlag = "config"

// EnvVar returns the environment variable that sets a flag.
func EnvVar(flag string) string {
	return Prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// Apply sets each flag of fs that is not on the command line from environ (entries of the form "NAME=value") or,
// failing that, from the file named by --config or HENGE_CONFIG. The error lists the invalid settings and their source.
// warn receives the problems that are not errors.
func Apply(fs *pflag.FlagSet, environ []string, warn func(string)) error {
	variables := make(map[string]string) // empty counts as unset, so that "NAME= henge ..." overrides an export
	for _, entry := range environ {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, Prefix) && value != "" {
			variables[flagName(name)] = value
		}
	}

	err := applySource(fs, EnvVar, func(f *pflag.Flag) error {
		if value, given := variables[f.Name]; given {
			return fs.Set(f.Name, value)
		}
		return nil
	})
	if err != nil {
		return err
	}

	// The file is applied last, because the environment may name it and takes precedence over it.
	path, err := fs.GetString(FileFlag)
	if err != nil || path == "" {
		return err
	}
	return applyFile(fs, path, warn)
}

// applyFile sets the flags that are still unset from the YAML file at path.
func applyFile(fs *pflag.FlagSet, path string, warn func(string)) error {
	raw, err := textfile.Read(path)
	if err != nil {
		return fmt.Errorf("configuration file: %w", err)
	}

	var settings map[string]yaml.Node
	if err := yaml.Unmarshal(raw, &settings); err != nil {
		if errors.As(err, new(*yaml.LoadErrors)) && strings.Contains(err.Error(), "cannot construct") {
			err = errors.New("want one setting per line, such as log-level: debug")
		}
		return fmt.Errorf("configuration file %s: %w", path, err)
	}

	// Reject unknown keys, or a misspelled setting would be ignored silently.
	var problems []error
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if fs.Lookup(key) == nil || key == FileFlag {
			problems = append(problems, fmt.Errorf("%s: %q is not a setting of this command", path, key))
		}
	}
	if err := errors.Join(problems...); err != nil {
		return err
	}

	err = applySource(fs, func(flag string) string { return path + ": " + flag }, func(f *pflag.Flag) error {
		node, given := settings[f.Name]
		if !given || isBlank(&node) {
			return nil
		}
		return setNode(fs, f, &node)
	})

	// The warning comes last, because the file may select its format.
	if hasLaterDocument(raw) {
		warn(fmt.Sprintf("configuration file %s has several YAML documents, and only the first is used; remove the --- between them", path))
	}
	return err
}

// hasLaterDocument reports whether a YAML file has any content after its first document.
func hasLaterDocument(raw []byte) bool {
	documents := yaml.NewDecoder(bytes.NewReader(raw))
	for isFirst := true; ; isFirst = false {
		var content any
		err := documents.Decode(&content)
		if err != nil {
			return !isFirst && !errors.Is(err, io.EOF)
		}
		if !isFirst && content != nil {
			return true
		}
	}
}

// sourceAnnotation is the key of the annotation that Source returns.
const sourceAnnotation = "source"

// Source returns where Apply has found the value of a flag, as "HENGE_BUCKET" or "henge.yaml: bucket". It returns "" if
// the flag is on the command line or unset.
func Source(f *pflag.Flag) string { return strings.Join(f.Annotations[sourceAnnotation], "") }

// applySource applies one configuration source (environment or file) to every flag that is still unset. Setting a flag
// marks it as changed, so that sources of lower precedence skip it.
func applySource(fs *pflag.FlagSet, where func(flag string) string, set func(f *pflag.Flag) error) error {
	var problems []error
	fs.VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			return
		}
		err := set(f)
		if err == nil && f.Changed {
			err = fs.SetAnnotation(f.Name, sourceAnnotation, []string{where(f.Name)})
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %w", where(f.Name), ExplainFlagError(err)))
		}
	})
	return errors.Join(problems...)
}

// ExplainFlagError rewrites pflag's errors for an integer that is out of range, which do not name that cause, and for a
// list of integers, which name a Go function. It returns other errors unchanged.
func ExplainFlagError(err error) error {
	bad, isInvalid := errors.AsType[*pflag.InvalidValueError](err)
	if !isInvalid || !strings.Contains(strings.ToLower(bad.GetFlag().Value.Type()), "int") {
		return err
	}

	problem := fmt.Sprintf("invalid value %q for --%s", bad.GetValue(), bad.GetFlag().Name)
	if _, parseErr := strconv.ParseInt(bad.GetValue(), 0, 64); errors.Is(parseErr, strconv.ErrRange) {
		return fmt.Errorf("%s: want a number of smaller magnitude", problem)
	}
	if _, ok := errors.AsType[*strconv.NumError](err); ok {
		return fmt.Errorf("%s: want an integer", problem)
	}
	return err
}

// isBlank reports whether a YAML key has no value.
func isBlank(node *yaml.Node) bool { return node.ShortTag() == "!!null" }

// setNode sets f from the literal text of node, as the command line would. Decoding it as YAML would turn 1.10 into 1.1
// and 010 into 8.
func setNode(fs *pflag.FlagSet, f *pflag.Flag, node *yaml.Node) error {
	var items []yaml.Node
	if node.Decode(&items) == nil {
		return setList(f, items)
	}
	var text string
	if node.Decode(&text) != nil {
		return errors.New("want one value, not a mapping")
	}
	err := fs.Set(f.Name, text)
	var number float64
	if err == nil || node.Decode(&number) != nil {
		return err
	}
	// YAML accepts integer notations that pflag does not, such as 1e3 and 16.0.
	if fs.Set(f.Name, strconv.FormatFloat(number, 'f', -1, 64)) != nil {
		return err
	}
	return nil
}

// setList sets a slice flag from the items of a YAML sequence.
func setList(f *pflag.Flag, items []yaml.Node) error {
	into, ok := f.Value.(pflag.SliceValue)
	if !ok {
		return errors.New("want one value, not a list")
	}
	texts := make([]string, len(items))
	for i := range items {
		if isBlank(&items[i]) {
			return fmt.Errorf("item %d of the list is blank", i+1)
		}
		if items[i].Decode(&texts[i]) != nil {
			return fmt.Errorf("item %d of the list is not a single value", i+1)
		}
	}
	f.Changed = true
	return into.Replace(texts)
}

// flagName is the inverse of EnvVar.
func flagName(variable string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(variable, Prefix), "_", "-"))
}

// UnknownVariables returns, in sorted order, the HENGE_ variables in environ that match no flag in any of sets. They
// are probably typos.
func UnknownVariables(environ []string, sets ...*pflag.FlagSet) []string {
	var unknown []string
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, Prefix) || value == "" {
			continue
		}
		flag := flagName(name)
		if !slices.ContainsFunc(sets, func(fs *pflag.FlagSet) bool { return fs.Lookup(flag) != nil }) {
			unknown = append(unknown, name)
		}
	}
	slices.Sort(unknown)
	return unknown
}
