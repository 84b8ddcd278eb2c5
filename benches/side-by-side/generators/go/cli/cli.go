// Package cli has the argument parsing and output of the Go load generators.
package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
)

// Check exits with status 1 if err is not nil.
func Check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "error:", err)
		os.Exit(1)
	}
}

// Number parses an integer argument, or exits.
func Number(text string) int {
	n, err := strconv.Atoi(text)
	Check(err)
	return n
}

// Print writes one line of JSON.
func Print(values map[string]float64) { Check(json.NewEncoder(os.Stdout).Encode(values)) }
