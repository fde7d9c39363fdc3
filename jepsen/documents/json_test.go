package documents

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// object is a decoded JSON object. Objects are shared, and therefore never modified. A nil object is an absent document.
type object = map[string]any

// unordered is an array with added elements, whose order the manual leaves open.
type unordered []any

func encode(value any) string {
	data, err := json.Marshal(value)
	if err != nil {
		panic(err)
	}
	return string(data)
}

func isEqual(a, b any) bool { return reflect.DeepEqual(a, b) }

// matches is like isEqual, except that want may contain unordered arrays.
func matches(got, want any) bool {
	switch want := want.(type) {
	case unordered:
		array, isArray := got.([]any)
		return isArray && len(array) == len(want) && len(without(want, array...)) == 0
	case object:
		fields, isObject := got.(object)
		return isObject && (fields == nil) == (want == nil) && maps.EqualFunc(fields, want, matches)
	}
	return isEqual(got, want)
}

// without returns the elements of array that are not among the given ones.
func without(array []any, elements ...any) []any {
	rest := []any{}
	for _, element := range array {
		if !slices.Contains(elements, element) {
			rest = append(rest, element)
		}
	}
	return rest
}

// leaves returns the fields of a value by their paths. An array, a null and an empty object are one field each.
func leaves(path string, value any) map[string]any {
	fields, isObject := value.(object)
	if !isObject || fields != nil && len(fields) == 0 {
		return map[string]any{path: value}
	}

	all := map[string]any{}
	for name, field := range fields {
		maps.Copy(all, leaves(join(path, name), field))
	}
	return all
}

// changedPaths returns the paths of the fields that two documents do not have in common.
func changedPaths(before, after object) []string {
	a, b := leaves("", before), leaves("", after)
	var paths []string
	for path, value := range a {
		if other, exists := b[path]; !exists || !isEqual(value, other) {
			paths = append(paths, path)
		}
	}
	for path := range b {
		if _, exists := a[path]; !exists {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// withField returns a copy of doc in which the field at path is what replace returns for its old value.
func withField(doc object, path string, replace func(old any) (value any, keep bool)) object {
	result := object{}
	maps.Copy(result, doc)

	name, rest, isNested := strings.Cut(path, "/")
	if isNested {
		inner, _ := doc[name].(object)
		changed := withField(inner, rest, replace)
		if inner != nil || len(changed) > 0 {
			result[name] = changed
		}
		return result
	}

	value, keep := replace(doc[name])
	result[name] = value
	if !keep {
		delete(result, name)
	}
	return result
}

// join returns the path of a field of the object at path. The path of the document is empty.
func join(path, name string) string { return strings.TrimPrefix(path+"/"+name, "/") }

// isBelow reports whether path is a field of the object at parent, at any depth.
func isBelow(path, parent string) bool {
	return path != parent && (parent == "" || strings.HasPrefix(path, parent+"/"))
}

func overlaps(a, b string) bool { return a == b || isBelow(a, b) || isBelow(b, a) }
