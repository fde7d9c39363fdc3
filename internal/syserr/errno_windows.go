package syserr

import (
	"syscall"

	"golang.org/x/sys/windows"
)

// posixErrnos maps the errors of Windows to the POSIX errors that Henge checks for.
var posixErrnos = map[syscall.Errno]syscall.Errno{
	windows.WSAECONNREFUSED:          syscall.ECONNREFUSED,
	windows.ERROR_CONNECTION_REFUSED: syscall.ECONNREFUSED,
	windows.WSAECONNRESET:            syscall.ECONNRESET,
	windows.WSAECONNABORTED:          syscall.ECONNRESET,
	windows.ERROR_NETNAME_DELETED:    syscall.ECONNRESET,
	windows.WSAEADDRINUSE:            syscall.EADDRINUSE,
	windows.WSAEADDRNOTAVAIL:         syscall.EADDRNOTAVAIL,

	windows.ERROR_DISK_FULL:           syscall.ENOSPC,
	windows.ERROR_HANDLE_DISK_FULL:    syscall.ENOSPC,
	windows.ERROR_DISK_QUOTA_EXCEEDED: syscall.EDQUOT,

	windows.ERROR_CRC:                   syscall.EIO,
	windows.ERROR_SECTOR_NOT_FOUND:      syscall.EIO,
	windows.ERROR_READ_FAULT:            syscall.EIO,
	windows.ERROR_IO_DEVICE:             syscall.EIO,
	windows.ERROR_DEVICE_HARDWARE_ERROR: syscall.EIO,
	windows.ERROR_DATA_CHECKSUM_ERROR:   syscall.EBADMSG,
	windows.ERROR_FILE_CORRUPT:          syscall.EBADMSG,
	windows.ERROR_DISK_CORRUPT:          syscall.EBADMSG,
}
