// Package settings sets the flags of a program from its environment and a YAML file. Flags on the command line
// win over the environment, which wins over the file.
package settings

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/spf13/pflag"
)

// The sources of a setting.
const (
	Flag        = "flag"
	Environment = "environment"
	File        = "file"
	Default     = "default"
)

// Values are the settings in the environment and the file. A name such as "bench.kv.clients" is the variable
// SNIPCTL_BENCH_KV_CLIENTS, and the key "clients" under "kv" under "bench".
type Values struct {
	// Unknown are variables that look like settings, but are none. They are most likely misspelled, but may
	// belong to another program, so they are no error.
	Unknown []string

	prefix  string
	environ map[string]string
	file    string
	nodes   map[string]ast.Node
}

// Read reads the environment and the file, if there is one. flags are the names of all settings with a flag,
// nested those that exist in the file only: another key there is an error. The values can be used even then.
func Read(prefix string, environ []string, file string, flags []string, nested ...string) (*Values, error) {
	v := &Values{prefix: prefix, environ: map[string]string{}, file: file, nodes: map[string]ast.Node{}}
	variables := []string{Variable(prefix, "config")}
	for _, name := range flags {
		variables = append(variables, Variable(prefix, name))
	}
	for _, entry := range environ {
		name, value, _ := strings.Cut(entry, "=")
		v.environ[name] = value
		if strings.HasPrefix(name, prefix+"_") && !slices.Contains(variables, name) && !FromService(name, value) {
			v.Unknown = append(v.Unknown, name)
		}
	}
	slices.Sort(v.Unknown)
	if file == "" {
		return v, nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return v, fmt.Errorf("read the configuration: %w", err)
	}
	// YAML nodes instead of Go values, so that `node-id: 01` is the text "01" and not a number.
	var nodes map[string]ast.Node
	if err := yaml.UnmarshalWithOptions(text, &nodes, yaml.Strict()); err != nil {
		return v, fmt.Errorf("%s is not a valid configuration: %w", file, unquoted(err))
	}
	if err := expandPlaceholders(nodes, file); err != nil {
		return v, err
	}
	return v, v.flatten("", nodes, slices.Concat(flags, nested))
}

// unquoted returns a YAML error without the lines of the file, which may have secrets.
func unquoted(err error) error { return errors.New(yaml.FormatError(err, false, false)) }

// flatten adds the nodes below a key by their names.
func (v *Values) flatten(above string, nodes map[string]ast.Node, known []string) error {
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(nodes)) {
		name := above + key
		isSection := func(setting string) bool { return strings.HasPrefix(setting, name+".") }
		var below map[string]ast.Node
		switch {
		case slices.Contains(known, name):
			v.nodes[name] = nodes[key]
		case slices.ContainsFunc(known, isSection) &&
			(nodes[key] == nil || yaml.NodeToValue(nodes[key], &below) == nil):
			errs = append(errs, v.flatten(name+".", below, known))
		default:
			errs = append(errs, fmt.Errorf("%s: there is no setting %q", v.file, name))
		}
	}
	return errors.Join(errs...)
}

// Variable returns the environment variable of a setting.
func Variable(prefix, name string) string {
	return prefix + "_" + strings.ToUpper(strings.NewReplacer("-", "_", ".", "_").Replace(name))
}

// Nested decodes a setting without a flag from the file, if it is there.
func (v *Values) Nested(name string, into any) (found bool, err error) {
	node := v.nodes[name]
	if node == nil {
		return false, nil
	}
	if err := yaml.NodeToValue(node, into, yaml.Strict()); err != nil {
		return true, fmt.Errorf("%s: %s: %w", v.file, name, unquoted(err))
	}
	return true, nil
}

// Apply sets a flag that isn't on the command line, and returns the source of its value.
func (v *Values) Apply(flag *pflag.Flag, name string) (source string, err error) {
	if flag.Changed {
		return Flag, nil
	}
	where := Variable(v.prefix, name)
	var values []string
	if value, ok := v.environ[where]; ok {
		source = Environment
		values = []string{value}
	} else if node, ok := v.nodes[name]; ok {
		source = File
		where = v.file + ": " + name
		values, err = words(node)
	} else {
		return Default, nil
	}
	for _, value := range values {
		err = errors.Join(err, set(flag, value))
	}
	flag.Changed = true
	if err != nil {
		return source, fmt.Errorf("%s: %w", where, err)
	}
	return source, nil
}

// scalarType matches pflag's types whose errors don't name the value, and which hold no secret.
var scalarType = regexp.MustCompile(`^(bool|duration|u?int\d*|float\d+)$`)

func set(flag *pflag.Flag, value string) error {
	err := flag.Value.Set(value)
	if err != nil && scalarType.MatchString(flag.Value.Type()) {
		return fmt.Errorf("%q %w", value, err)
	}
	return err
}

// words converts a YAML value to the values of a flag: one for each item of a list, and key=value for each item
// of a mapping.
func words(node ast.Node) (all []string, err error) {
	switch n := node.(type) {
	case *ast.SequenceNode:
		for _, item := range n.Values {
			word, itemErr := scalar(item)
			all = append(all, word)
			err = errors.Join(err, itemErr)
		}
	case *ast.MappingNode:
		for _, pair := range n.Values {
			word, itemErr := scalar(pair.Value)
			all = append(all, pair.Key.String()+"="+word)
			err = errors.Join(err, itemErr)
		}
	case *ast.MappingValueNode:
		word, err := scalar(n.Value)
		return []string{n.Key.String() + "=" + word}, err
	default:
		word, err := scalar(node)
		return []string{word}, err
	}
	return all, err
}

func scalar(node ast.Node) (string, error) {
	switch n := node.(type) {
	case *ast.StringNode:
		return n.Value, nil
	case *ast.LiteralNode:
		return n.Value.Value, nil
	case *ast.IntegerNode, *ast.FloatNode, *ast.BoolNode:
		return n.GetToken().Value, nil
	case nil: // "key:" without a value
		return "", errors.New("it has no value; leave the line out for the default")
	default:
		return "", fmt.Errorf("a setting can't be a %s", node.Type())
	}
}

// serviceVariable matches what Kubernetes and Docker put into the environment of every container for a
// Service whose name begins like ours: SNIPDB_SERVICE_HOST, SNIPDB_SERVICE_PORT_HTTP,
// SNIPDB_PORT_8001_TCP_ADDR.
var serviceVariable = regexp.MustCompile(
	`_SERVICE_HOST$|_SERVICE_PORT(_[A-Z0-9_]+)?$|_PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?$`,
)

// serviceAddress matches the value of SNIPDB_PORT, which Kubernetes sets as well. With any other value that
// variable is a mistake.
var serviceAddress = regexp.MustCompile(`^(tcp|udp|sctp)://`)

// FromService reports whether a variable comes from a Kubernetes Service.
func FromService(name, value string) bool {
	return serviceVariable.MatchString(name) || strings.HasSuffix(name, "_PORT") && serviceAddress.MatchString(value)
}
