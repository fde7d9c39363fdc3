package main

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/process"
	"github.com/hengedb/henge/ring/secret"
)

// prepareContainer does what a node needs where no shell can prepare its start: it fits the default memory budget to the
// cgroup, and creates the secret on request.
func (f *serveFlags) prepareContainer(flags *pflag.FlagSet, logger *slog.Logger) error {
	if !flags.Changed("memory-mib") {
		f.memory = process.FitMemoryToCgroup(os.DirFS("/"), f.memory*mib, logger) / mib
	}

	// Docker and podman create these files.
	isContainer := !isMissing("/.dockerenv") || !isMissing("/run/.containerenv")
	if isContainer && !flags.Changed("http") && flagForAllInterfaces("http", f.opts.HTTP) != nil {
		logger.Warn("node listens on the container's loopback interface, which a published port does not reach",
			slog.String("remedy", "set HENGE_HTTP=:7420, and protect it with HENGE_SECRET_FILE"))
	}

	if !f.createSecret {
		return nil
	}
	if f.opts.SecretFile == "" {
		return usageErrorf("--create-secret needs --secret-file, the file to create")
	}

	// A node with data must not replace a lost secret, because its peers and clients trust only the old one.
	if !f.fresh || !isMissing(f.opts.SecretFile) {
		return nil
	}
	if err := createSecretFile(f.opts.SecretFile); err != nil {
		return exit.With(exit.Usage, fmt.Errorf("--create-secret: %w", err))
	}
	logger.Info("created the cluster secret; keep a copy of it", slog.String("file", f.opts.SecretFile))
	return nil
}

// createSecretFile writes a new secret to path, unless that exists. A hard link publishes the complete file and never
// replaces one, so that nodes that start together all read the same secret.
func createSecretFile(path string) (err error) {
	file, err := os.OpenFile(path+"."+rand.Text()[:8]+".partial", os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.Remove(file.Name())) }()

	_, err = fmt.Fprintln(file, secret.New())
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return err
	}
	if err := os.Link(file.Name(), path); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}

	// Persist the link before the node has data, after which no secret would be created again.
	dir, err := vfs.Default.OpenDir(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
