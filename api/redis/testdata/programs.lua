-- The frame of the programs from programs.grammar. It returns a trace of their values and side effects.
local trace, kept, fuel = {}, {}, 25
local function tick() fuel = fuel - 1 return fuel > 0 end
local function keep(f) kept[#kept + 1] = f end
local function upto(limit, i) if i < limit then return i + 1, 'item' end end

-- The signs of 0 and NaN depend on Lua's constant table and on the processor.
local function normal(n) return n ~= n and 'nan' or n == 0 and '0' or n end

local function show(v, depth)
  if type(v) == 'number' and normal(v) == v then return string.format('%.17g', v) end
  if type(v) == 'number' then return normal(v) end
  if type(v) == 'string' then return '"' .. v .. '"' end
  if type(v) == 'boolean' then return tostring(v) end
  if type(v) ~= 'table' or depth == 2 or v == string then return type(v) end
  local fields = {}
  for key, field in pairs(v) do fields[#fields + 1] = show(key, 2) .. '=' .. show(field, depth + 1) end
  table.sort(fields)
  return '{' .. table.concat(fields, ',') .. '}'
end

local function log(...)
  local values = {...}
  for i = 1, math.min(select('#', ...), 200 - #trace) do trace[#trace + 1] = show(values[i], 0) end
  trace[#trace + 1] = ';'
  return ...
end

-- try is pcall without the wording of errors.
local function hideMessage(ok, ...) if not ok and type((...)) == 'string' then return false end return ok, ... end
local function try(...) return hideMessage(pcall(...)) end
local function edit(f, ...) local t = {3, 1, 4, 1, 5} return t, f(t, ...) end

local meta = {}
for event, result in pairs {
  add = 1, sub = 2, mul = 3, div = 4, mod = 5, pow = 6, unm = 7, index = 8, newindex = 9, call = 10, len = 11,
  concat = 'joined', tostring = 'object', eq = 0, lt = false, le = ARGV[1] == '1' or nil,
} do
  meta['__' .. event] = function(...) log(event, ...) return result, 'extra' end
end

local finished = pcall(function(...)
  local a, b, c, s, t, m, x, y = 1, 2, 3, 's', {10, 20, 30}, {}
  local o, p = setmetatable({name = 'o'}, meta), setmetatable({name = 'p'}, meta)
  local proxy = setmetatable({}, {__index = m, __newindex = m})
  local function f(n, ...) a = a + 1 return n, ... end
  local function g(n) b = n return c, nil end
  local lib = {inner = {name = 'inner', f = f, method = function(_, ...) return ... end}};
  PROGRAM
end, 4, nil, 'six')

for i = 1, math.min(#kept, 10) do log(try(kept[i], i)) end
return (finished and 'finished ' or 'failed ') .. table.concat(trace, ' ')
