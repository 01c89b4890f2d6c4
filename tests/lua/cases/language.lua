return 1, 2, 3
---
return
---
local a <const> = 1
---
local a, b, c = 1, 2 return {a, b, c == nil}
---
local a, b = (function () return 1, 2, 3 end)() return {a, b}
---
local a, b = 1, 2 a, b = b, a return {a, b}
---
local i, t = 1, {} i, t[i] = i + 1, 20 return {i, t[1], t[2] == nil}
---
local t = {1, 2} local i = 1 t[i], t[i + 1] = t[i + 1], t[i] return t
---
local x = 10 do local x = 5 end return x
---
local x = 1 local function f() x = x + 1 return x end f() f() return x
---
local fns = {} for i = 1, 3 do fns[i] = function () i = i + 1 return i end end return {fns[1](), fns[1](), fns[2](), fns[3]()}
---
local fns = {} local j = 0 while j < 3 do j = j + 1 local k = j fns[j] = function () k = k * 2 return k end end return {fns[1](), fns[2](), fns[2](), fns[3]()}
---
local function counter() local n = 0 return function () n = n + 1 return n end, function () return n end end local inc, get = counter() inc() inc() return {get(), inc()}
---
local function fact(n) if n <= 1 then return 1 end return n * fact(n - 1) end return fact(10)
---
local fact fact = function (n) return n <= 1 and 1 or n * fact(n - 1) end return fact(5)
---
local even, odd function even(n) if n == 0 then return true end return odd(n - 1) end function odd(n) if n == 0 then return false end return even(n - 1) end return {even(10), odd(7), even(7)}
---
local s = 0 for i = 1, 10 do if i == 5 then break end s = s + i end return s
---
local s = 0 for i = 10, 1, -3 do s = s + i end return s
---
local s = 0 for i = 1, 0 do s = s + i end return s
---
local r = {} for i = 0.1, 1, 0.3 do r[#r + 1] = tostring(i) end return r
---
local r = 0 for i = 1, 3 do local i = i * 2 r = r + i end return r
---
for i = 1, 10, 0 do return "endless" end return "never"
---
for i = 10, 1, 0 do return "endless" end return "never"
---
for i = "a", 2 do end
---
for i = 1, {} do end
---
for i = 1, 2, "x" do end
---
local n = 0 for i = "1", "3" do n = n + i end return n
---
local n = 0 repeat n = n + 1 local done = n == 3 until done return n
---
local n = 0 while true do n = n + 1 if n > 5 then break end end return n
---
local r = {} for i = 1, 3 do for j = 1, 3 do if j == 2 then break end r[#r + 1] = i * 10 + j end end return r
---
return {1 and 2, nil and 1, false or 3, nil or false, 1 or 2, not nil, not 0, not ""}
---
return {1 < 2 and "yes" or "no", 1 > 2 and "yes" or "no", nil == false, 0 == false}
---
local function f(...) return select("#", ...), ... end return {f(), f(nil), f(1, nil, nil)}
---
local function f(a, ...) local b, c = ... return a, b, c end return {f(1, 2, 3, 4)}
---
local function f(...) return ... end return {(f(1, 2)), f(1, 2)}
---
local function f() end return {f(), f(), type(f()) == "nil"}
---
local function f() end return {select("#", f()), select("#", (f()))}
---
local function f() return nil end return {select("#", f())}
---
return {2 ^ 3 ^ 2, -2 ^ 2, 2 * 3 + 4 * 5, (2 + 3) * 4, 7 % 3, -7 % 3, 7 % -3, 5.5 % 2, 1 / 2 * 10}
---
return {tostring(1/0), tostring(-1/0), tostring(5 % math.huge), tostring(-5 % math.huge), tostring(1e308 * 10)}
---
return {1 == 1.0, "1" == 1, 0 == -0, 0/0 == 0/0, "a" ~= "b", {} == {}}
---
return {1 < 2, "a" < "b", "10" < "9", "" < "a", 1 <= 1, 2 > 1, 1 >= 2}
---
return 1 < "2"
---
return {} < {}
---
return nil < 1
---
return true < false
---
return {} < 1
---
local x return x.y
---
local x return x()
---
local x = 5 return x.y
---
local x = 5 x.y = 1
---
local x = 5 return x()
---
local x = {} return x.y.z
---
local x = {} return x + 1
---
local x = {} return -x
---
local x return #x
---
local a = {} return a.b.c.d
---
local function f() local z return z.q end return f()
---
local t = {} function t.f() return t.g.h end return t.f()
---
local up = nil local function f() return up.x end return f()
---
local up = nil local function f() return up + 1 end return f()
---
local up = nil local function f() return up() end return f()
---
return nosuch.x
---
nosuch()
---
return math.nosuch()
---
return redis.nosuch()
---
return (nil)()
---
return ("x")()
---
return (1).x
---
return (1)[1][2]
---
return #5
---
return -{}
---
return {pcall(function () local x = nil; x.y = 1 end)}
---
return {pcall(error, "msg")}
---
return {pcall(error, "msg", 0)}
---
return {pcall(error, {code = 1})}
---
return {pcall(error)}
---
return {pcall(function () error("a") end)}
---
return {pcall(function () error("a", 0) end)}
---
return {pcall(function () error("a", 2) end)}
---
local function f() error("deep", 2) end local function g() f() end return {pcall(g)}
---
local function f() error("deep", 3) end local function g() f() end local function h() g() end return {pcall(h)}
---
local function f() return error("tail") end return {pcall(f)}
---
local function f() error("x", 2) end local function g() return f() end return {pcall(g)}
---
return {pcall(pcall, error, "x")}
---
return select(2, pcall(error, {err = "custom"}))
---
local ok, e = pcall(function () local t = {} ; t = t .. "x" end) return e
---
assert(false)
---
assert(nil, "message")
---
assert(false, {})
---
return {assert(1, 2, 3)}
---
assert()
---
error("top")
---
error("top", 0)
---
error("top", 2)
---
error({err = "ERR custom"})
---
error({err = "CODE custom"})
---
error()
---
error(nil)
---
error(42)
---
return {xpcall(function () error("x") end, function (e) return "handled " .. e end)}
---
return {xpcall(function () return "fine", 2 end, function () end)}
---
return {type(1), type("a"), type(nil), type({}), type(print), type(type), type(true)}
---
return type()
---
return {select("#"), select(2, "a", "b"), select(-1, "a", "b")}
---
return select(0)
---
return select("x")
---
return tostring()
---
return {tostring(nil), tostring(true), tostring(1.5), tostring("x")}
---
x = 1
---
x.y = 1
---
function f() end
---
local function f() x = 1 end f()
---
KEYS = {}
---
KEYS[1] = "x" return KEYS[1]
---
return {#KEYS, #ARGV, KEYS[1] == nil, ARGV[100] == nil}
---
return type(KEYS) .. type(ARGV)
---
string.len = nil
---
_G.x = 1
---
return _G.nosuch
---
return {_G._VERSION, _G == _G._G}
---
return {rawget(_G, "nosuch") == nil, type(_G.string)}
---
return rawset(_G, "x", 1)
---
return {loadstring("return 1 + 1")(), loadstring("return ...")(5), (loadstring("x ="))}
---
return select(2, loadstring("x =", "=name"))
---
return select(2, loadstring("x =", "@name"))
---
return select(2, loadstring("x = \n = 2", "a long name\nof a chunk"))
---
return {load(function () return nil end) ~= nil}
---
local parts = {"return ", "7"} local i = 0 return load(function () i = i + 1 return parts[i] end)()
---
return loadstring("local a, b = ... return b, a")(1, 2)
---
return loadstring("nosuch()")()
---
local co = coroutine.create(function (a) local b = coroutine.yield(a + 1) return b * 2 end) return {coroutine.resume(co, 1), coroutine.resume(co, 10), coroutine.resume(co), coroutine.status(co)}
---
local f = coroutine.wrap(function () for i = 1, 3 do coroutine.yield(i) end return "end" end) return {f(), f(), f(), f()}
---
local f = coroutine.wrap(function () end) f() f()
---
local function walk(t) for _, v in ipairs(t) do if type(v) == "table" then walk(v) else coroutine.yield(v) end end end local r = {} for v in coroutine.wrap(function () walk({1, {2, {3, 4}}, 5}) end) do r[#r + 1] = v end return r
---
local f = coroutine.wrap(function () error("inside") end) return {pcall(f)}
---
return coroutine.yield(1)
---
return {coroutine.resume(coroutine.create(function () return pcall(coroutine.yield, 1) end))}
---
return {coroutine.status(coroutine.create(function () end)), coroutine.running() == nil}
---
coroutine.create(nil)
---
coroutine.resume({})
---
local co co = coroutine.create(function () return coroutine.status(co), coroutine.resume(co) end) return {coroutine.resume(co)}
---
local r = {} local co = coroutine.wrap(function (...) r[1] = select("#", ...) local a, b = coroutine.yield() r[2] = a r[3] = b end) co(1, nil, nil) co("x", "y") return r
---
return {math.floor(1.5), math.floor(-1.5), math.ceil(1.5), math.ceil(-1.5), math.abs(-2), math.max(1, 5, 3), math.min(4, 2, 8)}
---
return {math.sqrt(16), math.fmod(7, 3), math.fmod(-7, 3), math.mod(7, 3), math.pow(2, 10), tostring(math.modf(3.7)), tostring(math.huge)}
---
return {math.frexp(8), math.ldexp(0.5, 4), tostring(math.pi), tostring(math.deg(math.pi)), tostring(math.rad(180)), tostring(math.log10(1000))}
---
return {tostring(math.exp(1)), tostring(math.log(10)), tostring(math.sin(1)), tostring(math.cos(1)), tostring(math.tan(1)), tostring(math.atan2(1, -1))}
---
return {tostring(math.asin(0.5)), tostring(math.acos(0.5)), tostring(math.atan(0.5)), tostring(math.sinh(1)), tostring(math.cosh(1)), tostring(math.tanh(1))}
---
return {tostring(2 ^ 0.5), tostring(10 ^ -2), tostring(1.1 ^ 10), tostring((-8) ^ 3), tostring(0 ^ 0), tostring(2 ^ 1000), tostring(2 ^ 2000)}
---
math.randomseed(1) return {math.random(100), math.random(5, 10), math.random() < 1, math.random(1)}
---
math.randomseed(42) local r = {} for i = 1, 20 do r[i] = math.random(1000) end return r
---
math.random(0)
---
math.random(2, 1)
---
math.random(1, 2, 3)
---
math.max()
---
math.floor("x")
---
math.floor(nil)
---
return math.floor("3.7")
---
return {bit.band(0xff, 0x0f), bit.bor(1, 2, 4), bit.bxor(5, 3), bit.bnot(0), bit.lshift(1, 31), bit.rshift(-1, 28), bit.arshift(-16, 2)}
---
return {bit.rol(0x12345678, 8), bit.ror(0x12345678, 8), bit.bswap(0x12345678), bit.tobit(2 ^ 32 + 5), bit.tohex(255), bit.tohex(255, 4), bit.tohex(255, -4)}
---
return {bit.tobit(1.5), bit.tobit(2.5), bit.tobit(-0.5), bit.tobit(2 ^ 31), bit.band("7", 3)}
---
return bit.band("x", 1)
---
return bit.band()
---
return print("x")
---
return dofile("x")
---
return require("x")
---
return io.open("x")
---
return debug.getinfo(1)
---
#!shebang
---
-- only a comment
---
return #arg
---
local t = {} t[1], t[2], t[3] = (function () return 1, 2 end)() return {t[1], t[2], t[3] == nil}
---
local a = {b = {}} function a.b.c(x) return x end function a.b:d(x) return self == a.b, x end return {a.b.c(1), a.b:d(2)}
---
return (function (...) return select("#", ...) end)(nil, nil)
---
local a = 1; ; return a
---
local t = {f = function () return "called" end} return {t.f(), t["f"](), (t.f)()}
---
local s = "" for i = 1, 3 do s = s .. i .. "," end return s
---
return "a" .. 1 + 2 .. "b"
---
return not 1 == 2
---
return {1, 2, 3, nil, 5}
---
if nil then return 1 elseif false then return 2 elseif 0 then return 3 end
---
goto done
---
return {xpcall(function () error('a') end, function (e) error(e) end)}
---
return {xpcall(error, error, 'x')}
---
local n = 0 local ok, e = xpcall(error, function () n = n + 1 error('b') end) return {n, e}
---
local n = 0 local ok, e = xpcall(error, function () n = n + 1 if n < 3 then error('b') end return n end) return {n, e}
---
local ok, e = xpcall(error, nil) return e
---
local ok, e = xpcall(error, setmetatable({}, {__call = function () return 7 end})) return e
---
return select('#', xpcall(error, function () return 1, 2 end))
---
local t = setmetatable({}, {__newindex = function () end})
return {select(2, pcall(function () t[nil] = 1 end)), select(2, pcall(function () t[0/0] = 1 end))}
---
local function id(x) return x end
local x = 0 + id(0 * -1)
return tostring(1 / 0)
---
local function id(x) return x end
return {id(0) == id(0 * -1), tostring(1 / 0)}
---
if false and 0 * -1 < 1 then return 1 end
return tostring(1 / 0)
---
if 0 * -1 then return tostring(1 / 0) end
---
local function f(a, b) return b end
return tostring(f(-0 < 1, f(1, 1 / 0)))
---
local n = 0
for i = 1, 0 / 0 do n = n + 1 end
for i = 1, 5, 1 / 0 do n = n + 1 end
for i = tonumber("-0"), 0 do return {n, tostring(1 / i)} end
