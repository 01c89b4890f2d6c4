return {#{1, 2, 3}, #{}, #{n = 1}, #{1, 2, nil}, #{nil}, #{nil, 2}, #{1, nil, 3}}
---
local t = {} for i = 1, 10 do t[i] = i end t[10] = nil t[9] = nil return #t
---
local t = {5, 3, 1} table.sort(t) return t
---
local t = {5, 3, 1, 4, 1, 5, 9, 2, 6} table.sort(t, function (a, b) return a > b end) return t
---
local t = {"b", "a", "C"} table.sort(t) return t
---
local t = {1, "a"} table.sort(t)
---
local t = {{}, {}} table.sort(t)
---
local t = {3, 2, 1, 5, 4, 7} table.sort(t, function (a, b) return true end)
---
local t = {1, 2, 3} table.sort(t, function (a, b) error("x") end)
---
table.sort({1, 2}, 1)
---
local t = {} table.insert(t, "a") table.insert(t, 1, "b") table.insert(t, 3, "c") return t
---
table.insert({}, 1, 2, 3)
---
table.insert({})
---
table.insert(nil, 1)
---
table.insert({}, "x", 1)
---
local t = {1, 2, 3} return {table.remove(t), table.remove(t, 1), table.remove(t, 5), #t, table.remove({})}
---
local t = {} t[5] = 1 table.insert(t, 1, "x") return t[1]
---
return {table.concat({1, 2, 3}), table.concat({1, 2, 3}, ", "), table.concat({1, 2, 3}, "-", 2), table.concat({1, 2, 3}, "-", 2, 2), table.concat({}, "x")}
---
return table.concat({1, {}, 3})
---
return table.concat({1, nil, 3}, ",", 1, 3)
---
return table.concat({1}, ",", 1, 3)
---
return table.concat({1, 2}, {})
---
return {table.getn({1, 2}), table.maxn({1, 2, [10] = 3, [-1] = 4}), table.maxn({})}
---
return table.setn({}, 1)
---
local r = {} table.foreachi({"a", "b"}, function (i, v) r[i] = v .. i end) return r
---
return table.foreach({x = 1}, function (k, v) return k .. v end)
---
local t = {10, 20, 30, x = 1} local n, s = 0, 0 for k, v in pairs(t) do n = n + 1 s = s + v end return {n, s}
---
local r = {} for i, v in ipairs({1, 2, nil, 4}) do r[i] = v end return r
---
local r = {} for i, v in pairs({"a", "b", "c"}) do r[#r + 1] = i .. v end return r
---
local t = {1, 2, 3, 4} for k in pairs(t) do t[k] = nil end return next(t) == nil
---
local t = {a = 1, b = 2, c = 3} for k in pairs(t) do t[k] = nil end return next(t) == nil
---
for k in pairs() do end
---
for k in pairs(nil) do end
---
for k in ipairs("x") do end
---
local p = pairs for k in p(nil) do end
---
return {next({}), next({7}), next({7}, 1)}
---
return next({}, "x")
---
return next()
---
local t = {} t[nil] = 1
---
local t = {} t[0/0] = 1
---
return ({})[nil] == nil
---
return ({})[0/0] == nil
---
return {[nil] = 1}
---
local t = {} t[1.0] = "a" t["1"] = "b" t[true] = "c" t[1.5] = "d" return {t[1], t["1"], t[true], t[1.5]}
---
local t = {} t[true] = 1 t[1] = 2 return {t[true], t[1], t[false] == nil, t[0] == nil}
---
local k = {} local t = {[k] = 5} return {t[k], t[{}] == nil}
---
local t = {f = {g = {h = 1}}} return t.f.g.h
---
local t = {} return t.a.b
---
local t = {} t.a.b = 1
---
local t = {} return t.a()
---
local t = {} return t:a()
---
local t = {x = 5} function t:get() return self.x end function t.set(self, v) self.x = v end t:set(7) return t:get()
---
local t = {1, 2, 3; 4, [10] = 5, x = 6} return {#t, t[10], t.x}
---
local function f() return 1, 2, 3 end return {{f()}, {f(), f()}, {(f())}, {f(), 10}}
---
local function f(...) return {...}, select("#", ...) end local t, n = f(1, nil, 3) return {n, t[3]}
---
return {{[1] = "a", "b"}[1], ({"b", [1] = "a"})[1]}
---
return {unpack({1, 2, 3})}, 4
---
return {unpack({1, 2, 3}, 2, 5)}
---
return unpack()
---
return unpack(nil)
---
local t = {} for i = 1, 300 do t[i] = i end return {#t, select("#", unpack(t)), table.concat({unpack(t, 298)}, ",")}
---
return rawget({}, "x") == nil, rawset({}, "x", 1).x
---
return rawequal({}, {}), rawequal("a", "a"), rawequal(1, "1")
---
local t = setmetatable({}, {__index = function (t, k) return k .. "!" end}) return {t.x, t[1], rawget(t, "x") == nil}
---
local base = {x = 1, y = {2}} local t = setmetatable({z = 3}, {__index = base}) return {t.x, t.y[1], t.z, t.w == nil}
---
local a = {v = "deep"} for i = 1, 5 do a = setmetatable({}, {__index = a}) end return a.v
---
local t = {} setmetatable(t, {__index = t}) return t.x
---
local log = {} local t = setmetatable({}, {__newindex = function (t, k, v) rawset(t, k, v * 2) log[#log + 1] = k end}) t.a = 1 t.a = 5 return {t.a, #log}
---
local store = {} local t = setmetatable({}, {__newindex = store}) t.a = 1 return {t.a == nil, store.a}
---
local mt = {__add = function (a, b) return "add" end, __sub = function () return "sub" end, __mul = function () return "mul" end, __div = function () return "div" end, __mod = function () return "mod" end, __pow = function () return "pow" end, __unm = function () return "unm" end} local t = setmetatable({}, mt) return {t + 1, 1 - t, t * t, t / 2, t % 2, t ^ 2, -t}
---
local mt = {__concat = function (a, b) return (type(a) == "table" and "T" or a) .. "," .. (type(b) == "table" and "T" or b) end} local t = setmetatable({}, mt) return {t .. "x", "x" .. t, 1 .. t, t .. t, "a" .. "b" .. t .. "c" .. "d"}
---
local mt = {__eq = function () return true end, __lt = function () return true end, __le = function () return false end} local a, b = setmetatable({}, mt), setmetatable({}, mt) return {a == b, a ~= b, a < b, a <= b, a > b, a >= b, a == 1, a == {}}
---
local mt = {__lt = function (a, b) return a.v < b.v end} local a, b = setmetatable({v = 1}, mt), setmetatable({v = 2}, mt) return {a < b, a <= b, a > b, a >= b}
---
local a = setmetatable({}, {__lt = function () return true end}) return a < {}
---
local t = setmetatable({}, {__call = function (self, a, b) return a + b end}) return {t(1, 2), pcall(t, 3, 4)}
---
local t = setmetatable({}, {__call = 5}) return t()
---
local t = setmetatable({}, {__len = function () return 42 end}) return #t
---
local t = setmetatable({}, {__tostring = function () return "me" end}) return tostring(t)
---
local t = setmetatable({}, {__tostring = function () return 5 end}) return tostring(t)
---
local t = setmetatable({}, {__metatable = "locked"}) return {getmetatable(t), pcall(setmetatable, t, {})}
---
return setmetatable({}, 1)
---
return setmetatable(1, {})
---
return setmetatable({})
---
local t = setmetatable({1, 2}, {__index = function () return 0 end}) return {#t, t[3], select("#", unpack(t))}
---
local t = setmetatable({}, {__mode = "k"}) t[{}] = 1 return getmetatable(t).__mode
---
local t = setmetatable({x = 1}, {__index = {y = 2}}) t.x = nil return {t.x == nil, t.y}
---
local C = {} C.__index = C function C.new(v) return setmetatable({v = v}, C) end function C:get() return self.v end function C.__add(a, b) return C.new(a.v + b.v) end return (C.new(1) + C.new(2)):get()
---
local t = {} t.x = t return {t.x.x.x == t}
