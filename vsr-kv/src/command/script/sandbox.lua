-- Builds the globals of scripts, and returns the function that runs one script.
--
-- The hook that enforces the limits does not run inside C functions. A C function is therefore passed on only if its cost is linear in
-- the size of the heap. The others are replaced, or their cost is charged before the call. Lua names a function in its errors after the
-- variable that it was called through, so the originals keep their names here.

local MEMORY_BYTES_MAX, spend, out_of_memory, search, search_plain, sorted, sha1 = ...

local error, next, pcall, rawget, rawset, select = error, next, pcall, rawget, rawset, select
local setmetatable, tonumber, tostring, type, unpack = setmetatable, tonumber, tostring, type, unpack
local byte, find, format, gsub, rep, sub = string.byte, string.find, string.format, string.gsub, string.rep, string.sub
local concat, insert, remove, sort = table.concat, table.insert, table.remove, table.sort
local abs, floor, modf = math.abs, math.floor, math.modf

-- Set for each script: the function that executes commands, the last error about a missing feature, and the state of math.random.
local command, unsupported, seed

local function pick(from, names)
  local picked = {}
  for _, name in ipairs(names) do picked[name] = from[name] end
  return picked
end

local base = pick(_G, {
  '_VERSION', 'assert', 'error', 'getmetatable', 'ipairs', 'next', 'rawequal', 'rawget', 'select', 'setmetatable', 'type',
})
local strings = pick(string, {'byte', 'len', 'lower', 'reverse', 'sub', 'upper'})
local tables = pick(table, {'concat', 'getn', 'maxn'})
local numbers = pick(math, {
  'abs', 'acos', 'asin', 'atan', 'atan2', 'ceil', 'cos', 'cosh', 'deg', 'exp', 'floor', 'fmod', 'frexp', 'huge', 'ldexp', 'log', 'log10',
  'mod', 'modf', 'pi', 'pow', 'rad', 'sin', 'sinh', 'sqrt', 'tan', 'tanh',
})

-- Arguments

local function bad_argument(position, name, expected, value)
  error(format("bad argument #%d to '%s' (%s expected, got %s)", position, name, expected, type(value)), 4)
end

local function to_text(value, position, name)
  local kind = type(value)
  if kind == 'string' then return value end
  if kind ~= 'number' then bad_argument(position, name, 'string', value) end
  return value .. ''
end

local function to_integer(value, position, name, default)
  if value == nil and default then return default end
  local number = tonumber(value)
  if not number then bad_argument(position, name, 'number', value) end
  if number ~= number then return 0 end
  return (modf(number))
end

local function check(value, kind, position, name)
  if type(value) ~= kind then bad_argument(position, name, kind, value) end
end

-- Read-only tables. The scripts of a transaction share one state, and must not be able to change what the next one sees.

local READ_ONLY = 'Attempt to modify a readonly table'
local proxies = setmetatable({}, {__mode = 'k'})

local function refuse_write() error(READ_ONLY, 2) end

local function read_only(contents, write)
  local proxy = setmetatable({}, {__index = contents, __newindex = write or refuse_write, __metatable = false})
  proxies[proxy] = true
  return proxy
end

function base.rawset(target, ...)
  if proxies[target] then error(READ_ONLY, 2) end
  return rawset(target, ...)
end

-- Errors

-- Lua reports a failed allocation as an ordinary error, and errors from Rust are userdata. Neither may be caught.
local function check_fatal(thrown)
  if thrown == 'not enough memory' or type(thrown) == 'userdata' then out_of_memory() end
end

local function error_field(thrown)
  local text = type(thrown) == 'table' and rawget(thrown, 'err')
  return (type(text) == 'string' or type(text) == 'number') and text .. ''
end

local function after_pcall(ok, ...)
  if ok then return true, ... end
  check_fatal((...))
  return false, error_field((...)) or (...)
end

function base.pcall(...) return after_pcall(pcall(...)) end

local function after_xpcall(handler, ok, ...)
  if ok then return true, ... end
  check_fatal((...))
  local handled, result = pcall(handler, (...))
  if handled then return false, result end
  check_fatal(result)
  return false, 'error in error handling'
end

-- Lua's own xpcall would run the handler inside the hook that raised the error, where no limit is checked.
function base.xpcall(action, handler) return after_xpcall(handler, pcall(action)) end

-- Base functions

-- Addresses and the sign of NaN depend on the machine, so they are left out.
function base.tostring(...)
  local value = ...
  if value ~= value then return 'nan' end
  local text, kind = tostring(...), type(value)
  if kind ~= 'string' and type(text) == 'string' and find(text, '^' .. kind .. ': 0x?%x+$') then return kind end
  return text
end

-- Visits string keys last and in sorted order, so that a reply does not depend on the layout of a hash table.
function base.pairs(target)
  check(target, 'table', 1, 'pairs')
  local keys, count, names, name_count = {}, 0, {}, 0
  for key in next, target do
    if type(key) == 'string' then
      name_count = name_count + 1
      names[name_count] = key
    else
      count = count + 1
      keys[count] = key
    end
  end
  if name_count == 0 then return next, target, nil end
  names = sorted(names)
  for index = 1, name_count do keys[count + index] = names[index] end
  local index = 0
  return function()
    while true do
      index = index + 1
      local key = keys[index]
      if key == nil then return nil end
      local value = rawget(target, key)
      if value ~= nil then return key, value end
    end
  end, target, nil
end

-- Lua's own check of the range overflows a C int.
function base.unpack(list, first, last)
  check(list, 'table', 1, 'unpack')
  first, last = to_integer(first, 2, 'unpack', 1), to_integer(last, 3, 'unpack', #list)
  if first > last then return end
  if first < -2^29 or last > 2^29 then error('too many results to unpack', 2) end
  return unpack(list, first, last)
end

-- Parsing a number is slow for each byte, so the charge ends such a loop long before the time limit does.
function base.tonumber(...)
  local value = ...
  if type(value) == 'string' and #value >= 1024 then spend(#value / 4) end
  return tonumber(...)
end

-- Functions with any number of arguments can be given one huge string thousands of times, and parse it as a number each time.

local function charge_strings(...)
  local values, bytes = {...}, 0
  for index = 1, select('#', ...) do
    local value = values[index]
    if type(value) == 'string' then bytes = bytes + #value end
  end
  if bytes >= 1024 then spend(bytes / 16) end
end

do
  local char, max, min = string.char, math.max, math.min
  function strings.char(...) charge_strings(...) return char(...) end
  function strings.format(...) charge_strings(...) return format(...) end
  function numbers.max(...) charge_strings(...) return max(...) end
  function numbers.min(...) charge_strings(...) return min(...) end
end

-- Strings

function strings.rep(text, count)
  text, count = to_text(text, 1, 'rep'), to_integer(count, 2, 'rep')
  if text == '' or count < 1 then return '' end
  if #text * count > MEMORY_BYTES_MAX then out_of_memory() end
  return rep(text, count)
end

-- Returns how many bytes lie before the position at which a search starts.
local function bytes_before(start, subject)
  if start < 0 then start = #subject + start + 1 end
  return start < 1 and 0 or start > #subject and #subject or start - 1
end

local function positions(first, ...)
  if first == false then error((...), 3) end
  return first, ...
end

local function captures(subject, first, last, ...)
  if first == false then error(last, 3) end
  if not first then return nil end
  if ... then return ... end
  return sub(subject, first, last)
end

function strings.find(subject, pattern, start, plain)
  subject, pattern = to_text(subject, 1, 'find'), to_text(pattern, 2, 'find')
  local skip = bytes_before(to_integer(start, 3, 'find', 1), subject)
  if not plain then
    local special = find(pattern, '[%z%^$*+?.([%%-]')
    if special and byte(pattern, special) ~= 0 then return positions(search(subject, pattern, skip, true)) end
  end
  local first = search_plain(subject, pattern, skip)
  if first then return first, first + #pattern - 1 end
  return nil
end

function strings.match(subject, pattern, start)
  subject, pattern = to_text(subject, 1, 'match'), to_text(pattern, 2, 'match')
  local skip = bytes_before(to_integer(start, 3, 'match', 1), subject)
  return captures(subject, search(subject, pattern, skip, true))
end

function strings.gmatch(subject, pattern)
  subject, pattern = to_text(subject, 1, 'gmatch'), to_text(pattern, 2, 'gmatch')
  local skip = 0
  local function advance(first, last, ...)
    if first == nil then return end
    if first then skip = last < first and first or last end
    return captures(subject, first, last, ...)
  end
  return function() return advance(search(subject, pattern, skip, false)) end
end

-- Replaces %0 to %9 in the replacement string of gsub.
local function expand(template, whole, ...)
  local values = {...}
  return (gsub(template, '%%(.?)', function(escaped)
    if escaped == '0' then return whole end
    if escaped == '' then return '\0' end
    if not find(escaped, '%d') then return escaped end
    return values[tonumber(escaped)] or error('invalid capture index', 0)
  end))
end

function strings.gsub(subject, pattern, replacement, limit)
  subject, pattern = to_text(subject, 1, 'gsub'), to_text(pattern, 2, 'gsub')
  limit = to_integer(limit, 4, 'gsub', #subject + 1)
  if byte(pattern) == byte('^') and limit > 1 then limit = 1 end
  if type(replacement) == 'number' then replacement = replacement .. '' end
  local kind = type(replacement)
  if kind ~= 'string' and kind ~= 'table' and kind ~= 'function' then
    error("bad argument #3 to 'gsub' (string/function/table expected)", 2)
  end
  local is_template = kind == 'string' and find(replacement, '%', 1, true)
  local parts, count, copied, skip = {}, 0, 0, 0

  local function replace(first, last, ...)
    if not positions(first, last) then return false end
    local value = replacement
    if is_template then
      value = expand(replacement, sub(subject, first, last), captures(subject, first, last, ...))
    elseif kind == 'table' then
      value = replacement[captures(subject, first, last, ...)]
    elseif kind == 'function' then
      value = replacement(captures(subject, first, last, ...))
    end
    value = value or sub(subject, first, last)
    if type(value) ~= 'string' and type(value) ~= 'number' then
      error('invalid replacement value (a ' .. type(value) .. ')', 3)
    end
    count = count + 1
    parts[2 * count - 1] = sub(subject, copied + 1, first - 1)
    parts[2 * count] = value
    copied, skip = last, last < first and first or last
    return true
  end

  while count < limit and replace(search(subject, pattern, skip, true)) do end
  parts[2 * count + 1] = sub(subject, copied + 1)
  return concat(parts), count
end

-- Tables

-- A table with 30 entries can have a length of a billion, and a position can be negative or wrap around as a C int.
local function charge_shift(list, position, name)
  local length = #list
  position = to_integer(position, 2, name)
  local is_inside = position >= 1 and position <= length + 1 and length < 2^30
  spend((is_inside and length + 1 - position or length + abs(position)) / 8)
end

function tables.insert(list, ...)
  if proxies[list] then error(READ_ONLY, 2) end
  if select('#', ...) == 2 and type(list) == 'table' then charge_shift(list, (...), 'insert') end
  return insert(list, ...)
end

function tables.remove(list, position)
  if position ~= nil and type(list) == 'table' then charge_shift(list, position, 'remove') end
  return remove(list, position)
end

local function less(one, other) return one < other end

-- Every comparison must pass through a Lua function, or the hook would not run.
function tables.sort(list, order)
  if order == nil then return sort(list, less) end
  check(order, 'function', 2, 'sort')
  return sort(list, function(one, other) return order(one, other) end)
end

-- Random numbers. Lua's own come from C's rand(), whose state all clients would share. This is a Lehmer generator.

local MODULUS = 2^31 - 1

function numbers.randomseed(value)
  local number = abs(to_integer(value, 1, 'randomseed'))
  seed = number < 2^53 and number % (MODULUS - 1) + 1 or 1
end

function numbers.random(...)
  seed = seed * 48271 % MODULUS
  local fraction, count, low, high = seed / MODULUS, select('#', ...), ...
  if count == 0 then return fraction end
  if count > 2 then error('wrong number of arguments', 2) end
  if count == 1 then low, high = 1, low end
  low, high = to_integer(low, 1, 'random'), to_integer(high, count, 'random')
  if low > high then error(format("bad argument #%d to 'random' (interval is empty)", count), 2) end
  return low + floor(fraction * (high - low + 1))
end

-- The redis table

local redis = {LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3}

function redis.call(...)
  local reply, failed, is_unsupported = command(select('#', ...), {...})
  if not failed then return reply end
  if is_unsupported then unsupported = reply.err end
  error(reply)
end

function redis.pcall(...) return (command(select('#', ...), {...})) end
function redis.error_reply(text) return {err = to_text(text, 1, 'error_reply')} end
function redis.status_reply(text) return {ok = to_text(text, 1, 'status_reply')} end
function redis.replicate_commands() return true end

function redis.sha1hex(...)
  if select('#', ...) ~= 1 then error({err = 'ERR wrong number of arguments'}) end
  local text = ...
  return sha1((type(text) == 'string' or type(text) == 'number') and text or '')
end

-- The message is discarded: a client must not be able to fill or forge the server's log.
function redis.log(...)
  if select('#', ...) < 2 then error({err = 'ERR redis.log() requires two arguments or more.'}) end
  local level = tonumber((...))
  if not level then error({err = 'ERR First argument must be a number (log level).'}) end
  if level < 0 or level > 3 then error({err = 'ERR Invalid debug level.'}) end
end

-- Globals

local function missing_global(_, name)
  unsupported = format("Script attempted to access nonexistent global variable '%.99s'", base.tostring(name))
  error(unsupported, 2)
end

base.string, base.table, base.math, base.redis = read_only(strings), read_only(tables), read_only(numbers), read_only(redis)
setmetatable(base, {__index = missing_global})

local string_metatable = getmetatable('')
string_metatable.__index = strings
string_metatable.__metatable = read_only({__index = base.string})

local function without_position(text)
  local _, last = find(text, '^user_script:%d+: ')
  if not last then _, last = find(text, '^sandbox:%d+: ') end
  return last and sub(text, last + 1) or text
end

-- Returns the result of the script or its error as a table, and the error text if the cause was a missing command or global variable.
local function run(script, keys, arguments, script_command, script_seed)
  command, unsupported, seed = script_command, nil, script_seed % (MODULUS - 1) + 1
  local globals = setmetatable({KEYS = keys, ARGV = arguments}, {__index = base})
  globals._G = read_only(globals, function(_, name, value)
    if name ~= 'KEYS' and name ~= 'ARGV' then
      unsupported = READ_ONLY
      error(READ_ONLY, 2)
    end
    globals[name] = value
  end)
  local ok, result = pcall(setfenv(script, globals._G))
  if ok then return result end
  check_fatal(result)
  local cause = error_field(result)
  local text = cause
  if not cause then
    cause = (type(result) == 'string' or type(result) == 'number') and without_position(result .. '') or 'unknown error'
    text = 'ERR ' .. cause
  end
  return {err = text}, cause == unsupported and text or nil
end

return run
