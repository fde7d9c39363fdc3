package redis

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/redis/internal/resp"
	"github.com/hengedb/henge/replication/request"
)

// Reply types other than strings, integers and arrays.
type (
	status = resp.Status
	fields = resp.Fields
)

const (
	ok status = "OK"
	// version is the Redis version that is reported to clients, which use it to choose commands.
	version = "7.0.0"
	info    = "# Server\r\nserver_name:henge\r\nredis_version:" + version + "\r\nredis_mode:standalone\r\n# Replication\r\nrole:master\r\n"
)

// Execution modes, which determine whether a pipelined command may run concurrently with others. Their order matters,
// because they are compared numerically.
const (
	modeReadMeta = iota // the command reads its key's metadata, but not the value
	modeRead            // the command reads its key
	modeUpdate          // the command is a read-modify-write
	modeWrite           // the command writes its key without reading it
	// The command writes its key and returns the old value, as GETSET does. It runs alone on its connection because,
	// unlike a read, it cannot drop its reply to save memory and run again later.
	modeSwap
	modeExclusive // the command runs after all earlier commands on its connection, and blocks later ones
	modeControl   // the command runs alone on its connection, and MULTI does not queue it
)

// command is a row of the command table. It has either eval or run, except that scripts have both.
type command struct {
	minArgs, maxArgs int // a negative maxArgs means no limit
	argsPerKey       int // nonzero for a multi-key command
	mode             int
	rights           []access.Right // required on the bucket

	eval func(*operation) any  // computes the reply and the new state of one key
	run  func(*invocation) any // uses the connection, or the whole bucket
}

// commandRow is a command as the tables list it. F is the type of its eval or run function.
type commandRow[F any] struct {
	minArgs, maxArgs, argsPerKey, mode int
	rights                             []access.Right
	function                           F
}

// commandTable returns all commands, keyed by their uppercase names.
func commandTable() map[string]*command {
	all := make(map[string]*command)
	add := func(names string, c *command) {
		for name := range strings.FieldsSeq(names) {
			all[name] = c
		}
	}

	for names, row := range keyCommands() {
		add(names, &command{row.minArgs, row.maxArgs, row.argsPerKey, row.mode, row.rights, row.function, nil})
	}
	for names, row := range connectionCommands() {
		add(names, &command{row.minArgs, row.maxArgs, row.argsPerKey, row.mode, row.rights, nil, row.function})
	}
	add("EVAL EVALSHA", &command{2, -1, 0, modeUpdate, rights{access.Read, access.Write}, (*operation).cmdEval, (*invocation).runScript})
	add("EVAL_RO EVALSHA_RO", &command{2, -1, 0, modeRead, rights{access.Read}, (*operation).cmdEval, (*invocation).runScript})
	return all
}

type rights = []access.Right

// keyCommands returns the commands that are evaluated on the state of a key, or of each of their keys in turn.
func keyCommands() map[string]commandRow[func(*operation) any] {
	read := rights{access.Read}
	write := rights{access.Write}
	both := rights{access.Read, access.Write}
	return map[string]commandRow[func(*operation) any]{
		"GET":                             {1, 1, 0, modeRead, read, onString((*operation).cmdGet)},
		"MGET":                            {1, -1, 1, modeRead, read, (*operation).cmdGet},
		"GETRANGE":                        {3, 3, 0, modeRead, read, (*operation).cmdGetRange},
		"STRLEN":                          {1, 1, 0, modeReadMeta, read, onString(replyFromValue(0, func(s *request.Sibling) any { return s.Size }))},
		"TYPE":                            {1, 1, 0, modeReadMeta, read, replyFromValue(status("none"), func(s *request.Sibling) any { return status(typeOf(s)) })},
		"EXISTS TOUCH":                    {1, -1, 1, modeReadMeta, read, replyFromValue(0, func(*request.Sibling) any { return 1 })},
		"TTL PTTL EXPIRETIME PEXPIRETIME": {1, 1, 0, modeReadMeta, read, (*operation).cmdTTL},

		"HGET":                {2, 2, 0, modeRead, read, onHash((*operation).cmdHGet)},
		"HMGET":               {2, -1, 0, modeRead, read, onHash((*operation).cmdHMGet)},
		"HGETALL HKEYS HVALS": {1, 1, 0, modeRead, read, onHash((*operation).cmdHGetAll)},
		"HSCAN":               {2, -1, 0, modeRead, read, (*operation).cmdHScan},
		"HEXISTS":             {2, 2, 0, modeRead, read, onHash((*operation).cmdHExists)},
		"HLEN":                {1, 1, 0, modeRead, read, onHash((*operation).cmdHLen)},
		"HSTRLEN":             {2, 2, 0, modeRead, read, onHash((*operation).cmdHStrLen)},
		"HSET HMSET":          {3, -1, 0, modeUpdate, write, (*operation).cmdHSet},
		"HSETNX":              {3, 3, 0, modeUpdate, write, onHash((*operation).cmdHSetNX)},
		"HDEL":                {2, -1, 0, modeUpdate, write, onHash((*operation).cmdHDel)},
		"HINCRBY":             {3, 3, 0, modeUpdate, both, (*operation).cmdHIncrBy},
		"HINCRBYFLOAT":        {3, 3, 0, modeUpdate, both, (*operation).cmdHIncrByFloat},

		"SET":                               {2, -1, 0, modeWrite, write, (*operation).cmdSet},
		"SETEX PSETEX":                      {3, 3, 0, modeWrite, write, (*operation).cmdSet},
		"MSET":                              {2, -1, 2, modeWrite, write, (*operation).cmdSet},
		"DEL UNLINK":                        {1, -1, 1, modeWrite, write, (*operation).cmdDel},
		"EXPIRE PEXPIRE EXPIREAT PEXPIREAT": {2, -1, 0, modeWrite, write, (*operation).cmdExpire},
		"PERSIST":                           {1, 1, 0, modeUpdate, write, (*operation).cmdPersist},
		"SETNX":                             {2, 2, 0, modeUpdate, write, (*operation).cmdSet},
		"APPEND":                            {2, 2, 0, modeUpdate, write, onString((*operation).cmdAppend)},
		"INCR DECR":                         {1, 1, 0, modeUpdate, both, (*operation).cmdIncr},
		"INCRBY DECRBY":                     {2, 2, 0, modeUpdate, both, (*operation).cmdIncr},
		"INCRBYFLOAT":                       {2, 2, 0, modeUpdate, both, onString((*operation).cmdIncrByFloat)},
		"MSETNX":                            {2, -1, 0, modeUpdate, write, (*operation).cmdMSetNX},
		"DELIFEQ":                           {2, 2, 0, modeUpdate, both, onString((*operation).cmdDelIfEq)},
		"GETSET":                            {2, 2, 0, modeSwap, both, (*operation).cmdSet},
		"GETDEL":                            {1, 1, 0, modeSwap, both, onString((*operation).cmdGetDel)},
		"GETEX":                             {1, -1, 0, modeSwap, both, (*operation).cmdGetEx},
	}
}

// connectionCommands returns the commands that run on the client's connection.
func connectionCommands() map[string]commandRow[func(*invocation) any] {
	list := rights{access.List}
	return map[string]commandRow[func(*invocation) any]{
		"SCAN":      {1, 7, 0, modeExclusive, list, (*invocation).cmdScan},
		"KEYS":      {1, 1, 0, modeExclusive, list, (*invocation).cmdKeys},
		"DBSIZE":    {0, 0, 0, modeExclusive, list, (*invocation).cmdKeys},
		"FLUSHDB":   {0, -1, 0, modeExclusive, rights{access.List, access.Write}, (*invocation).cmdKeys},
		"RANDOMKEY": {0, 0, 0, modeExclusive, list, (*invocation).cmdRandomKey},
		"RENAME":    {2, 2, 0, modeExclusive, rights{access.Read, access.Write}, (*invocation).cmdRename},

		"WAIT":          {2, 2, 0, modeExclusive, nil, func(inv *invocation) any { return int(inv.lastReplicaAcks.Load()) }},
		"HELLO":         {0, -1, 0, modeExclusive, nil, (*invocation).cmdHello},
		"AUTH":          {1, 2, 0, modeExclusive, nil, (*invocation).cmdAuth},
		"SELECT":        {1, 1, 0, modeExclusive, nil, (*invocation).cmdSelect},
		"PING":          {0, 1, 0, modeExclusive, nil, (*invocation).cmdPing},
		"ECHO":          {1, 1, 0, modeExclusive, nil, (*invocation).cmdPing},
		"TIME":          {0, 0, 0, modeExclusive, nil, func(inv *invocation) any { return timeReply(inv.Now()) }},
		"INFO":          {0, -1, 0, modeExclusive, nil, constantCommand(info).run},
		"COMMAND":       {0, -1, 0, modeExclusive, nil, constantCommand([]any{}).run},
		"CLIENT CONFIG": {1, -1, 0, modeExclusive, nil, (*invocation).cmdClientOrConfig},
		"SCRIPT":        {1, -1, 0, modeExclusive, rights{access.Read}, (*invocation).cmdScript},
		"MULTI":         {0, 0, 0, modeControl, nil, (*invocation).cmdMulti},
		"EXEC DISCARD":  {0, 0, 0, modeControl, nil, (*invocation).cmdExec},
		"QUIT":          {0, -1, 0, modeControl, nil, (*invocation).cmdQuit},
		"RESET":         {0, 0, 0, modeControl, nil, (*invocation).cmdReset},
	}
}

// constantCommand returns a command that always has the given reply.
func constantCommand(reply any) *command {
	return &command{mode: modeControl, run: func(*invocation) any { return reply }}
}

const docsURL = "https://github.com/hengedb/henge/blob/main/docs/redis.md"

// unsupported returns the error for a command that is not implemented, with the reason.
func unsupported(name string) error {
	reason := "Henge implements only a subset of the commands for strings, hashes and connections"
	switch name = strings.ToLower(name); name {
	case "fcall", "fcall_ro", "function":
		reason = "there are no stored functions; use EVAL"
	case "subscribe", "psubscribe", "publish":
		reason = "there is no pub/sub; use the bucket's change feed over HTTP"
	case "watch", "msetnx", "renamenx", "copy", "move":
		reason = "there are no atomic operations on several keys; for one key, use SET NX, or If-Match over HTTP"
	case "flushall":
		reason = "databases are separate buckets with their own rights; use FLUSHDB on each"
	}
	return errorf("unsupported command '%.40s': %s; see %s", name, reason, docsURL)
}

// resolveCommand returns the command whose name is args[0], and that name in uppercase. It rejects an unknown command,
// for which the name is empty, and a wrong number of arguments.
func (s *Server) resolveCommand(args [][]byte) (string, *command, error) {
	lower := strings.ToLower(string(args[0]))
	name := strings.ToUpper(lower)
	c := s.commands[name]
	if c == nil {
		return "", nil, unsupported(lower)
	}

	count := len(args) - 1
	if count < c.minArgs || c.maxArgs >= 0 && count > c.maxArgs || c.argsPerKey > 1 && count%c.argsPerKey != 0 {
		return name, nil, errorf("wrong number of arguments for '%s' command", lower)
	}
	return name, c, nil
}

// lookupCommand sets inv.command from the first argument, which it removes, and checks the other arguments.
func (inv *invocation) lookupCommand() error {
	name, c, err := inv.resolveCommand(inv.args)
	inv.name = name
	if err != nil {
		return err
	}

	args := inv.args[1:]
	inv.command = c
	inv.args = args
	if len(args) > 0 {
		inv.key = args[0]
	}
	if strings.HasPrefix(inv.name, "EVAL") && len(args) > 2 {
		inv.key = args[2]
	}
	// SET and EXPIRE are the write commands that take options. Some options depend on the old value, and turn the
	// command into a read-modify-write.
	if c.mode == modeWrite && c.maxArgs < 0 && c.argsPerKey == 0 {
		given, _ := parseOptions(args[2:], setOptions+" GT LT")
		if given["GET"] != nil && inv.name == "SET" {
			inv.command = inv.commands["GETSET"]
		} else if len(given) > 1 || len(given) == 1 && given["EX"] == nil && given["PX"] == nil {
			with := *c
			with.mode = modeUpdate
			if given["IFEQ"] != nil { // the reply reveals whether a guess of the value is right
				with.rights = rights{access.Read, access.Write}
			}
			inv.command = &with
		}
	}
	return inv.checkNewValues()
}

// valueIndex lists the commands that can create a key, with the position of the value after the key, or else 0.
var valueIndex = map[string]int{
	"SET": 1, "SETNX": 1, "MSETNX": 1, "GETSET": 1, "APPEND": 1, "MSET": 1, "SETEX": 2, "PSETEX": 2, "INCR": 0, "DECR": 0, "INCRBY": 0, "DECRBY": 0,
	"INCRBYFLOAT": 0, "HSET": 0, "HMSET": 0, "HSETNX": 0, "HINCRBY": 0, "HINCRBYFLOAT": 0,
}

// checkNewValues rejects a command with a key or value that cannot be stored, so that MSET and MULTI fail before their
// first write. All other commands treat such a key as missing.
func (inv *invocation) checkNewValues() error {
	at, creates := valueIndex[inv.name]
	for i := 0; creates && i < len(inv.args); i += cmp.Or(inv.command.argsPerKey, len(inv.args)) {
		if err := request.CheckKey(string(inv.args[i])); err != nil {
			return err
		}
		if err := checkValueSize(len(inv.args[i+at]), inv.MaxValue()); at > 0 && err != nil {
			return err
		}
	}
	return nil
}

// optionArity is the number of words in an option, including its name. The default is 1.
var optionArity = map[string]int{"EX": 2, "PX": 2, "EXAT": 2, "PXAT": 2, "IFEQ": 2, "MATCH": 2, "COUNT": 2, "TYPE": 2, "SETNAME": 2, "AUTH": 3}

// parseOptions parses the options at the start of a command's arguments, accepting those in a space-separated list of
// names. It returns each option's arguments, and the remaining arguments from the first one that is not an accepted
// option.
func parseOptions(args [][]byte, names string) (given map[string][][]byte, rest [][]byte) {
	given = make(map[string][][]byte)
	for len(args) > 0 {
		name := strings.ToUpper(string(args[0]))
		size := max(1, optionArity[name])
		if size > len(args) || !slices.Contains(strings.Fields(names), name) {
			break
		}
		given[name], args = args[1:size], args[size:]
	}
	return given, args
}

const (
	// defaultBucket is the bucket for clients that do not log in, or log in as Redis's "default" user.
	defaultBucket = "redis"
	// maxClientStringLen limits the password and the client name, which are retained for the life of the connection.
	maxClientStringLen = 1024
)

// login selects the user's bucket and authenticates with token, which may be empty. If it fails, the session is
// unchanged.
func (c *conn) login(user, token string) any {
	if user == "default" {
		user = defaultBucket
	}
	authorize := c.Authorizer(token)
	if err := request.CheckBucket(user); err != nil {
		return replyError("WRONGPASS the user name must be a bucket name: " + err.Error())
	} else if len(token) > maxClientStringLen {
		return replyError("WRONGPASS the password is too long to be a token")
	} else if token != "" {
		if err := authorize("AUTH", user, access.AnyToken); err != nil {
			return err
		}
	}
	c.user, c.bucket, c.judge = user, user, authorize
	c.checkLogin.Store(new(func() error { return authorize("other", user, access.AnyToken) }))
	return ok
}

func (inv *invocation) cmdAuth() any {
	credentials := slices.Insert(inv.args, 0, []byte("default"))[len(inv.args)-1:]
	return inv.login(string(credentials[0]), string(credentials[1]))
}

// cmdHello negotiates the protocol version, and optionally logs in and sets the client name.
func (inv *invocation) cmdHello() any {
	proto := 2
	if inv.resp3 {
		proto = 3
	}
	if len(inv.args) > 0 {
		given, rest := parseOptions(inv.args[1:], "AUTH SETNAME")
		proto = strings.Index("--23", string(inv.args[0]))
		if proto < 2 || len(inv.args[0]) != 1 {
			return replyError("NOPROTO unsupported protocol version")
		}
		if len(rest) > 0 {
			return errorf("Syntax error in HELLO option '%.40s'", rest[0])
		}
		if login := given["AUTH"]; login != nil {
			if reply := inv.login(string(login[0]), string(login[1])); reply != ok {
				return reply
			}
		}
		if name := given["SETNAME"]; name != nil {
			inv.clientName = string(name[0][:min(len(name[0]), maxClientStringLen)])
		}
	}
	inv.resp3 = proto == 3
	return fields{"server", "henge", "version", version, "proto", proto, "id", 1, "mode", "standalone", "role", "master", "modules", []any{}}
}

// cmdSelect maps database 0 to the user's bucket NAME, and database n to the bucket NAME-n.
func (inv *invocation) cmdSelect() any {
	bucket, err := inv.bucketForDB(inv.args[0])
	if err != nil {
		return err
	}
	inv.bucket = bucket
	return ok
}

// bucketForDB returns the bucket that SELECT chooses with this index.
func (c *conn) bucketForDB(index []byte) (string, error) {
	n, err := parseInteger(index)
	switch {
	case err != nil:
		return "", err
	case n < 0 || n > math.MaxUint16:
		return "", errorf("DB index is out of range")
	case n == 0:
		return c.user, nil
	}
	return c.user + "-" + strconv.FormatInt(n, 10), nil
}

func (inv *invocation) cmdPing() any {
	if len(inv.args) == 0 {
		return status("PONG")
	}
	return inv.args[0]
}

// timeReply returns the reply to TIME: the Unix time in seconds, and the microseconds within that second.
func timeReply(now time.Time) any {
	return []any{strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond() / int(time.Microsecond))}
}

// cmdClientOrConfig implements the CLIENT and CONFIG subcommands that client libraries send when they connect.
func (inv *invocation) cmdClientOrConfig() any {
	subcommand := strings.ToUpper(inv.name + " " + string(inv.args[0]))
	if subcommand == "CLIENT SETNAME" && len(inv.args) == 2 {
		inv.clientName = string(inv.args[1][:min(len(inv.args[1]), maxClientStringLen)])
	}
	replies := map[string]any{"CONFIG GET": fields{}, "CLIENT ID": 1, "CLIENT GETNAME": inv.clientName, "CLIENT SETNAME": ok, "CLIENT SETINFO": ok}
	if reply, known := replies[subcommand]; known {
		return reply
	}
	return errorf("unsupported subcommand or arguments: %.40s; see %s", subcommand, docsURL)
}

func (inv *invocation) cmdReset() any {
	inv.discardTransaction()
	inv.resp3, inv.clientName = false, nil
	inv.login(defaultBucket, "")
	return status("RESET")
}

func (inv *invocation) cmdQuit() any {
	inv.closeAfter = true
	return ok
}
