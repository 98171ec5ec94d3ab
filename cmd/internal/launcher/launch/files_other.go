//go:build !unix

package launch

// noFollow is no flag here, because each user has a temporary folder of their own.
const noFollow = 0
