package lapse

// These system calls exist on 32-bit x86 since Linux 4.3. Package syscall uses socketcall(2) there instead.
const (
	sysConnect    = 362
	sysGetsockopt = 365
)
