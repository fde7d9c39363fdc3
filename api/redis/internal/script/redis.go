package script

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hengedb/henge/api/redis/internal/resp"
)

// redisLibrary returns the table "redis". Replication needs no control by scripts, and their log messages may contain
// keys and values, so those functions do nothing.
func redisLibrary() *table {
	nothing := func(call) []value { return nil }
	return newLibrary(map[string]builtin{
		"call":               redisCall,
		"pcall":              func(c call) []value { return list(c.toLua(c.command())) },
		"status_reply":       func(c call) []value { return list(c.toLua(resp.Status(c.stringArg(1)))) },
		"error_reply":        redisErrorReply,
		"replicate_commands": func(call) []value { return list(true) },
		"log":                nothing,
		"sha1hex": func(c call) []value {
			text, _ := toString(c.anyArg(1))
			c.allocate(1, len(text)+40)
			return list(Digest([]byte(text)))
		},
	}, entry{"LOG_DEBUG", 0.0}, entry{"LOG_VERBOSE", 1.0}, entry{"LOG_NOTICE", 2.0}, entry{"LOG_WARNING", 3.0})
}

func redisCall(c call) []value {
	reply := c.command()
	if _, failed := reply.(error); failed {
		c.raise(c.toLua(reply))
	}
	return list(c.toLua(reply))
}

// command runs the command in the arguments, and returns its reply.
func (c call) command() any {
	if len(c.args) == 0 {
		return errors.New("ERR Please specify at least one argument for this redis lib call")
	}

	args := make([][]byte, len(c.args))
	for i := range args {
		var text string
		switch v := c.arg(i + 1).(type) {
		case string:
			text = v
		case float64:
			text = formatNumber(v, 17)
		default:
			return errors.New("ERR Lua redis lib command arguments must be strings or integers")
		}
		c.allocate(len(text), 1)
		args[i] = []byte(text)
	}

	const commandSteps = 50
	reply, work := c.input.Call(args)
	c.step(commandSteps + work/bytesPerStep)
	return reply
}

// redisErrorReply returns an error as a value. Like Redis, it adds the code ERR to a message of one word.
func redisErrorReply(c call) []value {
	message := strings.TrimPrefix(c.stringArg(1), "-")
	if !strings.Contains(message, " ") {
		message = "ERR " + message
	}
	return list(c.toLua(errors.New(strings.TrimRight(message, "\r\n"))))
}

// toLua converts a command's reply as Redis converts RESP2.
func (r *run) toLua(reply any) value {
	switch reply := reply.(type) {
	case nil:
		return false
	case int:
		return float64(reply)
	case string:
		r.allocate(len(reply), 1)
		return reply
	case []byte:
		r.allocate(len(reply), 1)
		return string(reply)
	case resp.Status:
		return r.tableWithField("ok", string(reply))
	case error:
		return r.tableWithField("err", reply.Error())
	case [][]byte:
		return toList(r, reply)
	case []any:
		return toList(r, reply)
	case resp.Fields:
		return toList(r, reply)
	}
	panic(fmt.Sprintf("a reply of type %T has no Lua value", reply))
}

func (r *run) tableWithField(name string, reply any) *table {
	t := r.newTable(0, 1)
	t.put(name, r.toLua(reply))
	return t
}

func toList[T any](r *run, elements []T) *table {
	t := r.newTable(len(elements), 0)
	for i, element := range elements {
		t.array[i] = r.toLua(element)
	}
	return t
}

// toReply converts the result of a script to a reply. It charges for every occurrence of a shared string or table,
// because each is encoded separately.
func (r *run) toReply(v value, depth int) any {
	r.allocate(1, replyElementBytes)
	switch v := v.(type) {
	case string:
		r.allocate(len(v), 1)
		return []byte(v)
	case float64:
		return int(truncate(v))
	case bool:
		if v {
			return 1
		}
	case *table:
		return r.tableToReply(v, depth)
	}
	return nil
}

func (r *run) tableToReply(t *table, depth int) any {
	if depth == maxNesting {
		r.abort(fmt.Errorf("ERR the script's reply is nested more than %d levels deep", maxNesting))
	}
	if message, isError := stringField(t, "err"); isError {
		return errors.New(r.toLine(message))
	}
	if message, isStatus := stringField(t, "ok"); isStatus {
		return resp.Status(r.toLine(message))
	}

	// An array ends at its first nil.
	elements := []any{}
	for i := 1; t.element(i) != nil; i++ {
		elements = append(elements, r.toReply(t.element(i), depth+1))
	}
	return elements
}

// toLine makes text fit for a reply that ends at a line break, and in the buffer of whoever reads that line.
func (r *run) toLine(text string) string {
	text = text[:min(len(text), resp.BufferSize/4)]
	r.allocate(len(text), 1)
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r", " "), "\n", " ")
}
