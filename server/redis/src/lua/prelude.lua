-- Builds the environment of scripts, and returns the functions that start and resume one.
-- The scripts of all roles share an interpreter, so a script must be unable to change anything that outlives it.
local is_on_core, host, cjson, cmsgpack, struct, bit = ...
local create, resume, status, yield = coroutine.create, coroutine.resume, coroutine.status, coroutine.yield

local function refuse_change() error("Attempt to modify a readonly table", 2) end

-- Scripts see empty proxies of shared tables. The functions that bypass metatables call check_writable.
local hidden_metatable = {}
local function protection(contents)
    return { __index = contents, __newindex = refuse_change, __metatable = hidden_metatable }
end
setmetatable(hidden_metatable, protection({}))

local function read_only(library) return setmetatable({}, protection(library)) end

local function check_writable(value)
    if rawequal(getmetatable(value), hidden_metatable) then error("Attempt to modify a readonly table", 3) end
end

-- On the core, a script yields its commands. It cannot yield through pcall, so a coroutine takes the place of that.
local function relay(thread, succeeded, ...)
    if status(thread) ~= "suspended" then return succeeded, ... end
    return relay(thread, resume(thread, yield(...)))
end

local function protected_call(body, ...)
    if is_on_core then
        local is_lua_function, thread = pcall(create, body)
        if is_lua_function then return relay(thread, resume(thread, ...)) end
    end
    return pcall(body, ...)
end

-- On the core, either error moves the script to a worker.
local is_fatal = { ["not enough memory"] = true, ["attempt to yield across metamethod/C-call boundary"] = is_on_core }

-- Handles the results of pcall. A script cannot catch the errors that stop it.
local function caught(succeeded, ...)
    if succeeded then return true, ... end
    host.check_running()
    local failure = host.plain_error((...))
    if is_fatal[failure] then error(failure, 0) end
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
    check_writable(list)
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
    REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
}

-- While a library's top level runs, its callbacks by name, and a list of their names, flags and descriptions.
local callbacks, declarations

local function_fields = { function_name = true, callback = true, flags = true, description = true }

function redis.register_function(name, callback, extra)
    if not callbacks then error("redis.register_function can only be called on FUNCTION LOAD command", 2) end
    local flags, description
    if extra ~= nil then error("wrong number of arguments to redis.register_function", 2) end
    if type(name) == "table" then
        -- A misspelled "flags" would register a function that may write.
        for field in pairs(name) do
            if not function_fields[field] then error("unknown argument given to redis.register_function", 2) end
        end
        name, callback, flags, description = name.function_name, name.callback, name.flags, name.description
    end
    if type(name) ~= "string" or type(callback) ~= "function" or type(description or "") ~= "string" then
        error("redis.register_function needs a function name and a callback", 2)
    end
    name = name:lower()
    if callbacks[name] then error("Function already exists in the library", 2) end
    callbacks[name] = callback
    for _, part in ipairs({ name, table.concat(flags or {}, ","), description or false }) do insert(declarations, part) end
end

local send = is_on_core and yield or host.call

function redis.pcall(...)
    if callbacks then error("a library can call commands only from its functions", 2) end
    return (send({ ... }, select("#", ...)))
end

function redis.sha1hex(...)
    if select("#", ...) ~= 1 then error("wrong number of arguments", 2) end
    return host.sha1hex(...)
end

function redis.call(...)
    local reply = redis.pcall(...)
    if type(reply) == "table" and reply.err then error(reply) end
    return reply
end

function redis.log(level, ...) host.log(level, table.concat({ ... }, " ")) end
function redis.status_reply(text) return { ok = text } end

function redis.error_reply(text)
    text = text:gsub("^-", "")
    return { err = text:find(" ") and text or text == "" and "ERR" or "ERR " .. text }
end

-- A script's effects are always what is replicated.
function redis.replicate_commands() return true end

function redis.set_repl(targets)
    if targets ~= redis.REPL_ALL then error("a write that is not replicated is not supported (SQLSTATE 0A000)", 2) end
end

function redis.setresp(version)
    if version ~= 2 and version ~= 3 then error("RESP version must be 2 or 3.", 2) end
    host.use_resp3(version == 3)
end

local globals = {
    _VERSION = _VERSION, assert = assert, error = error, getmetatable = getmetatable, ipairs = ipairs, next = next,
    pairs = pairs, rawequal = rawequal, rawget = rawget, select = select, gcinfo = gcinfo,
    tonumber = tonumber, tostring = tostring, type = type,
    bit = read_only(bit), cjson = read_only(cjson), cmsgpack = read_only(cmsgpack), math = read_only(math),
    redis = read_only(redis), string = read_only(string), struct = read_only(struct), table = read_only(table),
}

function globals.rawset(target, ...)
    check_writable(target)
    return rawset(target, ...)
end

function globals.setmetatable(target, ...)
    check_writable(target)
    return setmetatable(target, ...)
end

-- The other options would tune the collector for later scripts.
function globals.collectgarbage(option)
    if option and option ~= "collect" and option ~= "count" and option ~= "step" then
        error("collectgarbage('" .. option .. "') is not supported (SQLSTATE 0A000)", 2)
    end
    host.check_running()
    return collectgarbage(option)
end

function globals.pcall(...) return with_message(caught(protected_call(...))) end

function globals.xpcall(body, handler)
    local function finish(succeeded, ...)
        if succeeded then return true, ... end
        return false, (handler((...)))
    end
    return finish(caught(protected_call(body)))
end

-- Lua's own function overflows with extreme indexes.
function globals.unpack(list, first, last)
    if not first and not last then return unpack(list) end
    first, last = first or 1, last or #list
    if not (math.abs(first) < 2 ^ 29 and math.abs(last) < 2 ^ 29) then error("too many results to unpack", 2) end
    return unpack(list, first, last)
end

setmetatable(globals, {
    __index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end,
})

-- Runs a library's top level. Then calls one of its functions, or describes them all.
local function run_library(library, name, keys, arguments)
    callbacks, declarations = {}, {}
    library()
    local callback, described = callbacks[name], declarations
    callbacks, declarations = nil, nil
    if name then return (callback(keys, arguments)) end
    return described
end

local environment_protection = protection(globals)
local running, thread

-- Returns whether the script has succeeded so far, and its result, or the words of a command and their number.
local function progress(succeeded, value, count)
    if thread and status(thread) == "suspended" then return true, value, count end
    setfenv(running, hidden_metatable)
    running, thread, globals._G = nil, nil, false
    return caught(succeeded, value)
end

local function launch(body, ...)
    if not is_on_core then return progress(pcall(body, ...)) end
    thread = create(body)
    return progress(resume(thread, ...))
end

local function start(script, keys, arguments, is_library, name)
    local environment = setmetatable(is_library and {} or { KEYS = keys, ARGV = arguments }, environment_protection)
    running, callbacks, globals._G = setfenv(script, environment), nil, environment
    if is_library then return launch(run_library, script, name, keys, arguments) end
    return launch(script)
end

return start, function(reply) return progress(resume(thread, reply)) end
