-- Replaces the string functions that could run for long in C, where a script cannot be stopped.
local search = ...
local sub, rep, concat = string.sub, string.rep, table.concat

local function as_string(value)
    if type(value) == "string" then return value end
    if type(value) == "number" then return tostring(value) end
    error("bad argument (string expected, got " .. type(value) .. ")", 3)
end

local function position(text, from)
    from = math.modf(from or 1)
    if from < 0 then from = #text + from + 1 end
    return math.max(1, math.min(from, #text + 1))
end

-- Takes the results of a search. A pattern without captures captures the whole match.
local function captures(text, first, last, ...)
    if not first then return nil end
    if ... then return ... end
    if ... == false then error("unfinished capture", 0) end
    return sub(text, first, last)
end

function string.find(text, pattern, from, is_plain)
    text, pattern = as_string(text), as_string(pattern)
    -- A closing parenthesis alone does not make this a pattern.
    is_plain = is_plain or not search(pattern, "[$^*+?.([%%-]", 1)
    return search(text, pattern, position(text, from), is_plain)
end

function string.match(text, pattern, from)
    text = as_string(text)
    return captures(text, search(text, as_string(pattern), position(text, from)))
end

function string.gmatch(text, pattern)
    text, pattern = as_string(text), as_string(pattern)
    if sub(pattern, 1, 1) == "^" then pattern = "%" .. pattern end
    local from = 1
    local function advance(first, last, ...)
        if not first then return end
        from = math.max(first, last) + 1
        return captures(text, first, last, ...)
    end
    return function() return advance(search(text, pattern, from)) end
end
string.gfind = string.gmatch

-- Returns a function from the results of a search to the text that replaces the match.
local function replacer(text, with)
    if type(with) == "function" then return function(...) return (with(captures(text, ...))) end end
    if type(with) == "table" then return function(...) return with[(captures(text, ...))] end end
    with = as_string(with)
    if not search(with, "%", 1, true) then return function() return with end end
    return function(first, last, ...)
        local values = { [0] = sub(text, first, last), captures(text, first, last, ...) }
        return (string.gsub(with, "%%(.?)", function(escaped)
            if not tonumber(escaped) then return escaped == "" and "\0" or escaped end
            return values[tonumber(escaped)] or error("invalid capture index", 0)
        end))
    end
end

function string.gsub(text, pattern, with, limit)
    text, pattern = as_string(text), as_string(pattern)
    limit = math.min(math.modf(limit or #text + 1), sub(pattern, 1, 1) == "^" and 1 or #text + 1)
    local replace, chunks, parts, count, from, copied = replacer(text, with), {}, {}, 0, 1, 0
    local function advance(first, last, ...)
        if not first then return false end
        local new = replace(first, last, ...)
        if new then
            parts[#parts + 1] = sub(text, copied + 1, first - 1) .. as_string(new)
            copied = last
        end
        if #parts == 1024 then chunks[#chunks + 1], parts = concat(parts), {} end
        count, from = count + 1, math.max(first, last) + 1
        return true
    end
    while count < limit and advance(search(text, pattern, from, false, type(with) ~= "function")) do end
    return concat(chunks) .. concat(parts) .. sub(text, copied + 1), count
end

function string.rep(text, count) return text == "" and "" or rep(text, count) end
