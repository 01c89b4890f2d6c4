return 1 +
---
return "abc
---
return "abc\
---
return 'abc\999'
---
x = = 2
---
for i=1 do end
---
return [==[ a ]] ]=]
---
return [[
abc
d]]
---
--[[ x
y]] return 2
---
--[==[ x
y]==] return 2
---
-- [[ x
return 3
---
return 3x
---
return 0x
---
return 3..2
---
local function f(a,) end
---
local function f(a b) end
---
if x then
---
if true then return 1

else foo end x
---
return ...
---
local function f() return ... end
---
break
---
while true do break x end
---
goto x
---
f
(x)
---
local a = {1,2;3,x=4,[5]=6,}
return {a[3], a[5], a.x}
---
return {1 2}
---
return "\065\10\z"
---
return "a\
b"
---
return '\''..."
---
return @
---
return 'x
---
local x <const> = 1
---
return (1
---
return (1

---
foo.bar
---
foo.bar = 
---
foo:bar = 1
---
foo:bar
---
(a).b = 1
---
(a) = 1
---
a, b
---
a, f() = 1, 2
---
local 1
---
return [=x
---
return a[=[x]=]
---
return 1e+
---
return .5 + 5.
---
return 1 ~ 2
---
return function() end end
---
do return end return 1
---
return 1;
---
return;
---
;return 1
---
local t = {} t.x, t.y = 1 return t.x, t.y
---
return 'a' 'b'
---
return ('a'):rep(2)
---
return #'abc'..'d'
---
return -2^2
---
return not nil == true
---
return 2^3^2
---
return 'a'..'b'=='ab'
---
until x
---
repeat local x = 1 until x
return 2
---
function f() end
---
function a.b.c:d() end
---
local function f.x() end
---
if 1 then elseif 2 then else end return 5
---
return function(...) return arg.n end
---
local function f(...) return arg.n end return f(1,2,3)
---
local function f(...) local x = ... return arg end return f(1,2,3)
---
return "a b" "
