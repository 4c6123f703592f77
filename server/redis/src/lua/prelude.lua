-- Builds the environment of scripts, and returns the function that runs one.
-- The scripts of all roles share an interpreter, so a script must be unable to change anything that outlives it.
local host, cjson, cmsgpack, struct, bit = ...

-- Unlike a table, a userdata cannot be changed with rawset.
local function read_only(library)
    local proxy = newproxy(true)
    local meta = getmetatable(proxy)
    meta.__index = library
    meta.__newindex = function() error("Attempt to modify a readonly table", 2) end
    meta.__metatable = false
    return proxy
end

-- Handles the results of pcall. A script cannot catch the errors that stop it.
local function caught(succeeded, ...)
    if succeeded then return true, ... end
    host.check_running()
    local failure = host.plain_error((...))
    if failure == "not enough memory" then error(failure, 0) end
    return false, failure
end

local function with_message(succeeded, ...)
    local failure = ...
    if not succeeded and type(failure) == "table" and failure.err then return false, failure.err end
    return succeeded, ...
end

-- A script can be stopped only while it runs Lua code, so these must not loop for long in C.
local sort, insert = table.sort, table.insert
local function less(left, right) return left < right end

function table.sort(list, precedes)
    return sort(list, precedes and function(left, right) return precedes(left, right) end or less)
end

function table.insert(list, ...)
    if select("#", ...) == 2 and not (... + 0 > -2 ^ 16 and ... + 0 < 2 ^ 31) then error("position out of bounds", 2) end
    return insert(list, ...)
end

-- These take time in proportion to a table's size, and many calls fit between two runs of the hook.
for _, name in ipairs({ "concat", "maxn", "remove" }) do
    local original = table[name]
    table[name] = function(list, ...)
        if name == "maxn" or type(list) == "table" and #list > 1000 then host.check_running() end
        return original(list, ...)
    end
end

string.dump = nil
getmetatable("").__metatable = false

local redis = {
    LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
    REDIS_VERSION = "7.0.15", REDIS_VERSION_NUM = 0x07000f,
    pcall = host.call,
    sha1hex = host.sha1hex,
}

function redis.call(...)
    local reply = host.call(...)
    if type(reply) == "table" and reply.err then error(reply) end
    return reply
end

function redis.log(level, ...) host.log(level, table.concat({ ... }, " ")) end
function redis.status_reply(text) return { ok = text } end

function redis.error_reply(text)
    text = text:gsub("^-", "")
    return { err = text:find(" ") and text or "ERR " .. text }
end

-- A script's effects are always what is replicated.
function redis.replicate_commands() return true end

function redis.setresp(version)
    if version ~= 2 then error("RESP3 in scripts is not supported (SQLSTATE 0A000)", 2) end
end

local globals = {
    _VERSION = _VERSION, assert = assert, error = error, getmetatable = getmetatable, ipairs = ipairs, next = next,
    pairs = pairs, rawequal = rawequal, rawget = rawget, rawset = rawset, select = select, setmetatable = setmetatable,
    tonumber = tonumber, tostring = tostring, type = type,
    bit = read_only(bit), cjson = read_only(cjson), cmsgpack = read_only(cmsgpack), math = read_only(math),
    redis = read_only(redis), string = read_only(string), struct = read_only(struct), table = read_only(table),
}

function globals.pcall(...) return with_message(caught(pcall(...))) end

function globals.xpcall(body, handler)
    local function finish(succeeded, ...)
        if succeeded then return true, ... end
        return false, (handler((...)))
    end
    return finish(caught(pcall(body)))
end

-- Lua's own function overflows with extreme indexes.
function globals.unpack(list, first, last)
    first, last = first or 1, last or #list
    if not (math.abs(first) < 2 ^ 29 and math.abs(last) < 2 ^ 29) then error("too many results to unpack", 2) end
    return unpack(list, first, last)
end

setmetatable(globals, {
    __index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end,
})

local protection = {
    __index = globals,
    __newindex = function() error("Attempt to modify a readonly table", 2) end,
    __metatable = false,
}

return function(script, keys, arguments)
    local environment = { KEYS = keys, ARGV = arguments }
    environment._G = environment
    local succeeded, result = pcall(setfenv(script, setmetatable(environment, protection)))
    setfenv(script, {})
    return caught(succeeded, result)
end
