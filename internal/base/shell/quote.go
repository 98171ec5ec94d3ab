// Package shell formats commands for users to paste into a shell.
package shell

import "al.essio.dev/pkg/shellescape"

// Quote quotes word, if necessary, so that a shell reads it as one argument.
func Quote(word string) string { return shellescape.Quote(word) }

// Join returns the words as one command line for a shell.
func Join(words []string) string { return shellescape.QuoteCommand(words) }
