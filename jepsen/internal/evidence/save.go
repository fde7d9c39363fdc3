package evidence

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// Names of the entries in a run's directory.
const (
	RunFile     = "run.json"
	HistoryFile = "history.jsonl"
	PlanFile    = "plan.json"
	LogFolder   = "logs"
)

const logExtension = ".log"

// Save writes r to dir, creating the directory if necessary.
func Save(dir string, r Run) error {
	if err := SaveSummary(dir, r); err != nil {
		return err
	}
	var lines bytes.Buffer
	if err := history.Write(&lines, r.History); err != nil {
		return err
	}
	if err := writeFile(dir, HistoryFile, lines.Bytes()); err != nil {
		return err
	}
	if len(r.Plan) > 0 {
		if err := writeFile(dir, PlanFile, r.Plan); err != nil {
			return err
		}
	}
	for name, log := range r.Logs {
		if err := writeFile(filepath.Join(dir, LogFolder), name+logExtension, log); err != nil {
			return err
		}
	}
	return nil
}

// SaveSummary writes only run.json, without the history, plan and logs.
func SaveSummary(dir string, r Run) error {
	raw, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return fmt.Errorf("run %q: %w", r.Name, err)
	}
	return writeFile(dir, RunFile, append(raw, '\n'))
}

func writeFile(dir, name string, content []byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, name), content, 0o644)
}

// LoadSummary reads run.json from dir.
func LoadSummary(dir string) (r Run, err error) {
	raw, err := os.ReadFile(filepath.Join(dir, RunFile))
	if err != nil {
		return Run{}, err
	}
	if err := decodeStrict(raw, &r); err != nil {
		return Run{}, fmt.Errorf("%s: %w", filepath.Join(dir, RunFile), err)
	}
	return r, nil
}

var errTrailingData = errors.New("unexpected data after the JSON value")

// decodeStrict decodes one JSON value and rejects unknown fields and trailing data.
func decodeStrict(raw []byte, into *Run) error {
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		return err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return errTrailingData
	}
	return nil
}

// Load reads a directory written by Save. The history, plan and logs are optional.
func Load(dir string) (Run, error) {
	r, err := LoadSummary(dir)
	if err != nil {
		return Run{}, err
	}
	if r.History, err = LoadHistory(filepath.Join(dir, HistoryFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Run{}, err
	}
	if r.Plan, err = os.ReadFile(filepath.Join(dir, PlanFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Run{}, err
	}
	logs, err := filepath.Glob(filepath.Join(dir, LogFolder, "*"+logExtension))
	if err != nil {
		return Run{}, err
	}
	for _, path := range logs {
		log, err := os.ReadFile(path)
		if err != nil {
			return Run{}, err
		}
		if r.Logs == nil {
			r.Logs = make(map[string][]byte)
		}
		r.Logs[strings.TrimSuffix(filepath.Base(path), logExtension)] = log
	}
	return r, nil
}

// LoadHistory reads a history from a JSON Lines file.
func LoadHistory(path string) (history.History, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	h, err := history.Read(f)
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return h, nil
}
