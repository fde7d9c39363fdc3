package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// floorSystem is not a store, but the least that a replicated store must do on this machine:
//
//	put:  client ⇄ node 0 ⇄ node 1, which overwrites part of a file and calls fdatasync
//	get:  client ⇄ node 0
//
// A request is a 4-byte length and a value, which is empty for a get. The response is one byte.
func floorSystem() system {
	return system{
		name: floorName, title: "Floor", serve: serveFloor,
		guarantee: "not a store; a put is two loopback round trips and an fdatasync, and a get is one round trip",
		open: func(_ context.Context, s nodeConfig) (target, error) {
			return newFloorClient(s.addr(0, clientPort)), nil
		},
	}
}

const (
	floorName = "floor"
	// floorFileBytes is the size of the file that puts overwrite in a cycle. It is written in advance, like a recycled
	// WAL, so that an fdatasync has no file system metadata to persist.
	floorFileBytes = 2 * loadgen.MaxSize
)

func serveFloor(s nodeConfig) (func() error, error) {
	var put func(value []byte) error
	// The first node forwards each put to the second, which syncs it to disk.
	switch s.Index {
	case 0:
		next := newFloorClient(s.addr(1, clientPort))
		put = func(value []byte) error { return next.Put(context.Background(), "", value) }
	default:
		file, err := createFloorFile(filepath.Join(s.Dir, "log"))
		if err != nil {
			return nil, err
		}
		var end atomic.Int64
		put = func(value []byte) error {
			_, err := file.WriteAt(value, end.Add(int64(len(value)))%(floorFileBytes-loadgen.MaxSize))
			return errors.Join(err, file.SyncData())
		}
	}

	l, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", s.addr(s.Index, clientPort))
	if err != nil {
		return nil, err
	}

	// The goroutines, connections and file end with the node's process.
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				if err := errors.Join(serveFloorConn(c, put), c.Close()); !errors.Is(err, io.EOF) {
					fmt.Fprintln(os.Stderr, err)
				}
			}()
		}
	}()
	return l.Close, nil
}

// createFloorFile writes the file in pages, because one large write would be cached in large folios, each of which is
// written back whole when a put changes part of it.
func createFloorFile(path string) (vfs.File, error) {
	file, err := vfs.Default.Create(path, "sidebyside")
	if err != nil {
		return nil, err
	}
	page := make([]byte, os.Getpagesize())
	for at := 0; at < floorFileBytes && err == nil; at += len(page) {
		_, err = file.Write(page)
	}
	return file, errors.Join(err, file.Sync())
}

func serveFloorConn(c net.Conn, put func(value []byte) error) error {
	in := bufio.NewReader(c)
	for {
		// A request is a length and a value, which is empty for a get. The response is one byte.
		var size uint32
		if err := binary.Read(in, binary.BigEndian, &size); err != nil {
			return err
		}
		if size > loadgen.MaxSize {
			return fmt.Errorf("value of %d bytes exceeds the limit of %d", size, loadgen.MaxSize)
		}

		value := make([]byte, size)
		_, err := io.ReadFull(in, value)
		if err == nil && size > 0 {
			err = put(value)
		}
		if err == nil {
			_, err = c.Write([]byte{0})
		}
		if err != nil {
			return err
		}
	}
}

// maxConnections is the size of the connection pool, which covers the clients of the default open loops.
const maxConnections = 256

// floorClient uses one connection per request in flight.
type floorClient struct {
	addr string
	idle chan net.Conn
}

func newFloorClient(addr string) floorClient {
	return floorClient{addr, make(chan net.Conn, maxConnections)}
}

// Get implements loadgen.Target.
func (f floorClient) Get(ctx context.Context, key string) error { return f.Put(ctx, key, nil) }

// Put implements loadgen.Target.
func (f floorClient) Put(ctx context.Context, _ string, value []byte) (err error) {
	var c net.Conn
	select {
	case c = <-f.idle:
	default:
		if c, err = (&net.Dialer{}).DialContext(ctx, "tcp", f.addr); err != nil {
			return err
		}
	}

	message := append(binary.BigEndian.AppendUint32(nil, uint32(len(value))), value...)
	if _, err = c.Write(message); err == nil {
		_, err = io.ReadFull(c, message[:1])
	}

	// Keep the connection for the next put, unless enough are idle.
	if err == nil {
		select {
		case f.idle <- c:
			return nil
		default:
		}
	}
	return errors.Join(err, c.Close())
}

// Close closes the idle connections.
func (f floorClient) Close() (err error) {
	for len(f.idle) > 0 {
		err = errors.Join(err, (<-f.idle).Close())
	}
	return err
}
