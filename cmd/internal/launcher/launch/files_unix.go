//go:build unix

package launch

import "syscall"

// noFollow is the flag with which opening a symbolic link fails.
const noFollow = syscall.O_NOFOLLOW
