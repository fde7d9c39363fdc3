// Package recipes holds the code of docs/recipes.md. It is meant to be copied and adapted, not imported. Each recipe
// works with an embedded node and with the client.
package recipes
