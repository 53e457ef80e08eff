package lapse

// sysGetsockopt exists on 32-bit x86 since Linux 4.3. Package syscall uses socketcall(2) there instead.
const sysGetsockopt = 365
