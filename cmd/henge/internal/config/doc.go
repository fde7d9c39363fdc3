// Package config sets a command's flags from the environment and from a YAML file. The flags are the schema, so names,
// types, defaults and help texts are defined once. In order of precedence:
//
//	command line   --log-level debug
//	environment    HENGE_LOG_LEVEL=debug
//	file           log-level: debug
//
// The file is named by --config or HENGE_CONFIG.
//
// Values are parsed the same way in all three sources. For example, the zones 1.10 and 1.1 stay distinct, although YAML
// would read both as the same number.
//
// Source reports where a value came from, so that a command can say so.
//
// An unknown key in the file is an error, so that typos do not go unnoticed. A variable for another command is ignored,
// because one shell runs many commands. UnknownVariables finds the variables that no command uses.
package config
