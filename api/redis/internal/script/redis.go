package script

import (
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/hengedb/henge/api/redis/resp"
)

// redisLibrary returns the table "redis". Replication needs no control by scripts, and their log messages may contain
// keys and values, so those functions do nothing.
func redisLibrary() *lua.LTable {
	nothing := func(*run, *lua.LState) int { return 0 }
	library := functionTable(map[string]function{
		"call":               redisCall,
		"pcall":              func(r *run, l *lua.LState) int { return push(l, r.toLua(r.command(l))) },
		"status_reply":       func(r *run, l *lua.LState) int { return push(l, r.toLua(resp.Status(stringArg(l, 1)))) },
		"error_reply":        redisErrorReply,
		"replicate_commands": func(_ *run, l *lua.LState) int { return push(l, lua.LTrue) },
		"log":                nothing,
		"sha1hex": func(r *run, l *lua.LState) int {
			text, _ := toString(l.CheckAny(1))
			r.allocate(1, len(text)+40)
			return push(l, lua.LString(Digest([]byte(text))))
		},
	})
	for level, name := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		library.RawSetString(name, lua.LNumber(level))
	}
	return library
}

func redisCall(r *run, l *lua.LState) int {
	reply := r.command(l)
	if _, failed := reply.(error); failed {
		l.Error(r.toLua(reply), 0)
	}
	return push(l, r.toLua(reply))
}

// command runs the command that is on the stack, and returns its reply.
func (r *run) command(l *lua.LState) any {
	if l.GetTop() == 0 {
		return errors.New("ERR Please specify at least one argument for this redis lib call")
	}

	args := make([][]byte, l.GetTop())
	for i := range args {
		var text string
		switch value := l.Get(i + 1).(type) {
		case lua.LString:
			text = string(value)
		case lua.LNumber:
			text = formatNumber(float64(value), 17)
		default:
			return errors.New("ERR Lua redis lib command arguments must be strings or integers")
		}
		r.allocate(len(text), 1)
		args[i] = []byte(text)
	}

	const commandSteps = 50
	reply, work := r.input.Call(args)
	r.step(commandSteps + work/bytesPerStep)
	return reply
}

// redisErrorReply returns an error as a value. Like Redis, it adds the code ERR to a message of one word.
func redisErrorReply(r *run, l *lua.LState) int {
	message := strings.TrimPrefix(stringArg(l, 1), "-")
	if !strings.Contains(message, " ") {
		message = "ERR " + message
	}
	return push(l, r.toLua(errors.New(strings.TrimRight(message, "\r\n"))))
}

// toLua converts a command's reply as Redis converts RESP2.
func (r *run) toLua(reply any) lua.LValue {
	switch reply := reply.(type) {
	case nil:
		return lua.LFalse
	case int:
		return lua.LNumber(reply)
	case string:
		r.allocate(len(reply), 1)
		return lua.LString(reply)
	case []byte:
		r.allocate(len(reply), 1)
		return lua.LString(reply)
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

func (r *run) tableWithField(name, text string) *lua.LTable {
	table := r.newTable()
	table.RawSetString(name, r.toLua(text))
	return table
}

func toList[T any](r *run, elements []T) *lua.LTable {
	list := r.newTable()
	r.allocate(len(elements), elementBytes)
	for _, element := range elements {
		list.Append(r.toLua(element))
	}
	return list
}

// toReply converts the result of a script to a reply. It charges for every occurrence of a shared string or table,
// because each is encoded separately.
func (r *run) toReply(value lua.LValue, depth int) any {
	r.allocate(1, elementBytes)
	switch value := value.(type) {
	case lua.LString:
		r.allocate(len(value), 1)
		return []byte(value)
	case lua.LNumber:
		return int(truncate(float64(value)))
	case lua.LBool:
		if value {
			return 1
		}
	case *lua.LTable:
		return r.tableToReply(value, depth)
	}
	return nil
}

func (r *run) tableToReply(table *lua.LTable, depth int) any {
	if depth == maxNesting {
		r.abort(fmt.Errorf("ERR the script's reply is nested more than %d levels deep", maxNesting))
	}
	if message, isError := stringField(table, "err"); isError {
		return errors.New(r.toLine(message))
	}
	if message, isStatus := stringField(table, "ok"); isStatus {
		return resp.Status(r.toLine(message))
	}

	// An array ends at its first nil.
	elements := []any{}
	for i := 1; table.RawGetInt(i) != lua.LNil; i++ {
		elements = append(elements, r.toReply(table.RawGetInt(i), depth+1))
	}
	return elements
}

// toLine makes text fit for a reply that ends at a line break, and in the buffer of whoever reads that line.
func (r *run) toLine(text string) string {
	text = text[:min(len(text), resp.BufferSize/4)]
	r.allocate(len(text), 1)
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r", " "), "\n", " ")
}
