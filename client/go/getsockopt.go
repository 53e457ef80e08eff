//go:build !386

package lapse

import "syscall"

const sysGetsockopt = syscall.SYS_GETSOCKOPT
