//go:build !386

package lapse

import "syscall"

const (
	sysConnect    = syscall.SYS_CONNECT
	sysGetsockopt = syscall.SYS_GETSOCKOPT
)
