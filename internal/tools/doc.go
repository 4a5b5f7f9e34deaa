// Package tools is empty. Its module pins the versions of the programs that CI runs.
package tools
