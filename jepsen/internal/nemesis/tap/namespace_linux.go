package tap

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// namespace is a network namespace with a TAP device.
type namespace struct {
	file *os.File // keeps the namespace alive
	tap  *os.File // the TAP device through which softSwitch reads and writes the namespace's eth0
}

// newNamespace creates a namespace in which lo and eth0 are up and eth0 has the address addr.
func newNamespace(addr net.IP) (*namespace, error) {
	n := &namespace{}
	err := onDisposableThread(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("create network namespace: %w", err)
		}

		// The open file keeps the namespace alive after this thread has exited.
		file, err := os.Open("/proc/thread-self/ns/net")
		if err != nil {
			return err
		}
		n.file = file
		n.tap, err = openTAP()
		if err != nil {
			return err
		}
		return configureInterfaces(addr)
	})
	if err != nil {
		return nil, errors.Join(err, n.close())
	}
	return n, nil
}

func (n *namespace) close() error {
	var errs []error
	for _, f := range []*os.File{n.tap, n.file} {
		if f != nil {
			errs = append(errs, f.Close())
		}
	}
	return errors.Join(errs...)
}

// onDisposableThread runs f on a dedicated OS thread. The goroutine exits without unlocking the thread, so the runtime
// terminates it and no other goroutine inherits its namespace.
func onDisposableThread(f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		done <- f()
	}()
	return <-done
}

// runInside runs f in the namespace. Sockets and processes that f creates remain there. Such processes must not use
// Pdeathsig, because it would fire when the temporary thread exits.
func (n *namespace) runInside(f func() error) error {
	return onDisposableThread(func() error {
		if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET); err != nil {
			return fmt.Errorf("enter network namespace: %w", err)
		}
		return f()
	})
}

// tunDevicePath is the clone device from which TAP devices are created.
const tunDevicePath = "/dev/net/tun"

// The network interfaces in each namespace.
const (
	tapInterface      = "eth0"
	loopbackInterface = "lo"
)

// A healthy link must not be a fault of its own. The switch needs two system calls per frame, so with the kernel's defaults
// it reached 74 MiB/s on two cores, and a burst of large values overflowed the queue, which lost 6 % of the frames. With
// these it reaches 370 MiB/s and loses none.
const (
	mtu             = 9000
	maxQueuedFrames = 8192
)

// openTAP creates a TAP device in the calling thread's network namespace. Each read or write of the file transfers one
// Ethernet frame.
func openTAP() (*os.File, error) {
	fd, err := unix.Open(tunDevicePath, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", tunDevicePath, err)
	}
	ifreq, err := unix.NewIfreq(tapInterface)
	if err == nil {
		ifreq.SetUint16(unix.IFF_TAP | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, ifreq)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create TAP device: %w", err), unix.Close(fd))
	}
	return os.NewFile(uintptr(fd), tapInterface), nil // only after the TUNSETIFF ioctl can the Go runtime poll the descriptor
}

// configureInterfaces assigns addr to eth0 and brings up eth0 and lo.
func configureInterfaces(addr net.IP) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd) //nolint:errcheck // the socket is used only for ioctls

	for _, step := range []struct {
		request uint
		ip      net.IP
	}{{unix.SIOCSIFADDR, addr}, {unix.SIOCSIFNETMASK, net.IPv4(255, 255, 255, 0)}} {
		ifreq, err := unix.NewIfreq(tapInterface)
		if err == nil {
			err = ifreq.SetInet4Addr(step.ip.To4())
		}
		if err == nil {
			err = unix.IoctlIfreq(fd, step.request, ifreq)
		}
		if err != nil {
			return fmt.Errorf("configure %s with address %s: %w", tapInterface, step.ip, err)
		}
	}

	for request, value := range map[uint]uint32{unix.SIOCSIFMTU: mtu, unix.SIOCSIFTXQLEN: maxQueuedFrames} {
		ifreq, err := unix.NewIfreq(tapInterface)
		if err == nil {
			ifreq.SetUint32(value)
			err = unix.IoctlIfreq(fd, request, ifreq)
		}
		if err != nil {
			return fmt.Errorf("set the MTU and queue length of %s: %w", tapInterface, err)
		}
	}

	for _, device := range []string{loopbackInterface, tapInterface} {
		ifreq, err := unix.NewIfreq(device)
		if err == nil {
			ifreq.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
			err = unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, ifreq)
		}
		if err != nil {
			return fmt.Errorf("bring up %s: %w", device, err)
		}
	}
	return nil
}
