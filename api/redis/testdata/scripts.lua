-- Each line is a script that TestDifferential_Scripts runs on a node and on Redis.
return {1, {err = 'x y'}, {ok = 'a\r\nb'}, true, false, 2.9, -2.9, 'text', nil, 3}
return {KEYS, ARGV, #KEYS, type(redis), type(cjson.null), _VERSION, _G.KEYS[1]}
return {redis.error_reply('x'), redis.error_reply('-x y'), redis.error_reply('x y\r\n')}
return {redis.replicate_commands(), redis.LOG_WARNING, redis.log(redis.LOG_DEBUG, 'x')}
return {redis.call('ping'), redis.call('echo', 0.1), redis.call('echo', 2^53 - 1), #redis.call('time')}
return {pcall(redis.call, 'incr')}
return {xpcall(function() redis.call('incr') end, type)}
return redis.call()
return redis.call('multi')
error({err = 'FOO x'})
error()
return undefined
undefined = 1
function f() end
redis.call = nil
string.len = nil
return (
return {pcall(error, 'x', 0)}
return {pcall(function() error('x') end)}
return {pcall(function() assert(false, 'y') end)}
return {select(2, pcall(error, {7}))}
local n = 0 local function f() n = n + 1 end pcall(error) f() return n
local a, b, c = 1, 2, 3 a, b, c = c, a, b return {a, b, c}
local i, t = 1, {} t[i], i = 'x', i + 1 return {i, t[1]}
local function f(x) local y = 5 x = math.abs(x) return x + y end return f(-1)
local f while true do do local x = 1 f = function() return x end break end end local y, z = 2, 3 return f()
local all = {} for i = 1, 3 do all[i] = function() return i end end return {all[1](), all[3]()}
local n = 0 do local a, b, c, d = 1, 2, 3, 4 end for k, v in next, {5, 6} do n = n + v end return n
local function two() return 1, 2 end local t = {7, x = two()} return {#t, t.x, #{two(), two()}, #{(two())}}
local function fib(n) if n < 2 then return n end return fib(n - 1) + fib(n - 2) end return fib(12)
local function f(...) local a, b = ... return select('#', ...), b, ... end return {f(1, 2, 3)}
local t = {n = 1} function t:add(x) self.n = self.n + x return self end function t.get() return t.n end return t:add(2).get()
local log = {} local t = setmetatable({}, {__newindex = log, __index = function(_, k) return k .. '!' end}) t.a = 1 return {log.a, t.a}
local t = setmetatable({}, {__concat = function() return 'c' end, __mod = function() return 'm' end, __add = function() return 'a' end}) return {1 .. 2 .. t, t .. 'x', t % 2, '1' + t}
local t = setmetatable({}, {__tostring = function() return 's' end, __call = function(_, x) return x end}) return {tostring(t), t(4), pcall(t, 5)}
local t = {1, 2, 3} t[3] = nil table.insert(t, 9) return {table.remove(t), table.remove(t, 1), #t, table.getn(t), unpack(t, 1, 2)}
local t = {'b', 'c', 'a', 'd'} t[4] = nil table.sort(t, function(a, b) return a > b end) return table.concat(t, '-', 2)
local t = {} t[1000] = 1 t[1e9] = 2 t[-1] = 3 t[0.5] = 4 local n = 0 for _, v in pairs(t) do n = n + v end return n
return {tostring(1 / 0), tostring(-math.huge), 1e15 .. '', 1e14 .. '', 0.1 + 0.2 .. '', -'2', '2' ^ '3', -7 % 3, 7 % -3}
return {tonumber('1e2'), tonumber(' 0x10 '), tonumber('z', 36), tonumber('ff', 16), tostring(tonumber('1_0')), tostring(tonumber('')), tostring(tonumber('1e'))}
return string.format('%5s|%-5d|%x|%q|%c|%5.2s|%g|%u|%5f|%o', 1.5, 3.9, 255, 'a\n\0\r"', 65, 'abc', 1e20, 3, 1 / 0, 8)
return string.format('%100d', 1)
return {string.byte('abc'), ('é'):upper(), string.find('abc', '', 10)}
return string.find('a', '[a')
return string.find('a', '(a')
return string.find('a', '%')
return {cjson.encode({[1] = 1, [4] = 2}), cjson.encode({[1.5] = 1}), cjson.encode('/\127\1\255\b'), cjson.encode(nil)}
return cjson.decode(' {"a" : [1, -2e1, "\\u00e9\\ud83d\\ude00\\n", true, false, null, {}]} ').a
return cjson.encode({[20] = 1})
return cjson.encode(1 / 0)
return cjson.decode('[1,]')
return cjson.decode('"\\ud800"')
return cjson.decode('1 2')
local n = 0 for name in pairs(math) do n = n + 1 end return {n, getmetatable('').__index == string}
return {#{1, nil, 3}, #{nil, nil, 3, nil}, #{[1] = 1, [2] = 2, [4] = 4}, select('#', unpack({1, nil, 3}))}
local t = {} for i = 9, 1, -1 do t[i] = i end t[3] = nil return {#t, table.remove(t, 5), #t}
for i = 1, 2 do local function f() break end end
return function() return ... end
return cjson.encode({[1798500000000] = 1})
