return {string.sub("hello", 2, -2), string.sub("hello", -100, 100), string.sub("hello", 3, 2), ("x"):sub(1)}
---
return {("hello"):byte(1, -1)}
---
return {string.char(104, 105), string.char()}
---
string.char(256)
---
string.char(-1)
---
return {string.rep("ab", 3), string.rep("ab", 0), string.rep("ab", -1), string.rep("", 100)}
---
return {string.upper("aBc1"), string.lower("aBc1"), string.reverse("abc"), string.len("a\0b")}
---
return string.sub()
---
return string.sub("x")
---
return string.sub("x", {})
---
return string.len(12.5)
---
return ("%d items"):format(3)
---
return {#"a\0b", "a\0b" == "a\0b", "a\0b" < "a\0c", "a" < "a\0"}
---
return {"10" + 5, "0x10" + 0, " 7 " * 2, "1e1" - 1, 10 .. 20}
---
return "abc" + 1
---
return {} .. "x"
---
return "x" .. nil
---
return 1 .. {}
---
local a, b = "x", nil return a .. b .. "y"
---
local t = {} return "a" .. t.x .. "b"
---
return {tostring(1e15), tostring(1e14), tostring(123456789012345678), tostring(0.1), tostring(1/3), tostring(-1.5e-10)}
---
return {tostring(100000000000000), tostring(1e100), tostring(2^63), tostring(-2^63), tostring(1e-320)}
---
return {tonumber("0x1F"), tonumber("1e2"), tonumber("  12  "), tonumber("12a"), tonumber(""), tonumber("."), tonumber("5."), tonumber(".5")}
---
return {tostring(tonumber("inf")), tostring(tonumber("-infinity")), tostring(tonumber("nan") ~= tonumber("nan"))}
---
return {tostring(tonumber("1_0")), tostring(tonumber("0x")), tostring(tonumber("0x1p4")), tostring(tonumber("1\0002")), tostring(tonumber("- 1"))}
---
return {tonumber("ff", 16), tonumber("zz", 36), tonumber("101", 2), tonumber("8", 8) or "none", tonumber("-7", 8), tonumber("0xff", 16)}
---
return {tonumber(" 11 ", 2), tonumber("1 1", 2) or "none", tonumber("", 16) or "none", tonumber("99999999999999999999", 10)}
---
return tonumber("10", 1)
---
return tonumber("10", 37)
---
return tonumber()
---
return tonumber({}, 16)
---
return {tostring(tonumber(nil)), tostring(tonumber({})), tostring(tonumber(true))}
---
return {string.format("%d %i %u", 1.9, -1.9, 3)}
---
return {string.format("%5d|%-5d|%05d|%+d|% d|%.3d|%5.3d", 42, 42, 42, 42, 42, 42, 42)}
---
return {string.format("%x %X %#x %#X %o %#o", 255, 255, 255, 255, 8, 8)}
---
return {string.format("%x", -1), string.format("%d", -2^63), string.format("%u", 2^63)}
---
return {string.format("%g %g %g %G", 1e20, 0.0001, 100000, 1e-10)}
---
return {string.format("%e|%E|%10.2e", 12345.678, 12345.678, 12345.678)}
---
return {string.format("%f|%.0f|%.10f|%10.1f|%-10.1f|%+.1f", 1.5, 2.5, 1/3, 1.25, 1.25, 1.25)}
---
return {string.format("%5s|%-5s|%.2s|%5.1s|", "abc", "abc", "abc", "abc")}
---
return {string.format("%s %s", 1, 2.5), string.format("%s", "a\0b"), string.format("%s", string.rep("x", 100) .. "\0y"):len()}
---
return {string.format("%q", 'a "quote" \\ and \n line \r \0 end')}
---
return {string.format("%c%c%c", 72, 105, 33), string.format("%c", 0):len(), string.format("%5c|", 65)}
---
return string.format("%%"), string.format("100%%")
---
return string.format("%y", 1)
---
return string.format("%", 1)
---
return string.format("%d")
---
return string.format("%d", "x")
---
return string.format("%d", "12")
---
return string.format("%s", nil)
---
return string.format("%s", {})
---
return string.format("%123d", 1)
---
return string.format("%.123d", 1)
---
return string.format("%+++++++d", 1)
---
return string.format("%5.2q", "x")
---
return {string.format("%f %g", 1/0, -1/0), string.format("%d", 1e300)}
---
return {string.format("%.14g", 0.1), string.format("%.17g", 0.1), string.format("%.3g", 1234.5), string.format("%#.3g", 1)}
---
return string.format()
---
return ("x"):format(1, 2, 3)
---
return {("a,b,c"):find(","), ("a,b,c"):find(",", 3), ("a,b,c"):find("x"), ("a.b"):find(".", 1, true), ("a.b"):find("%.")}
---
return {("abc"):find(""), ("abc"):find("", 10), ("abc"):find("", 4), ("abc"):find("b", -1), ("abc"):find("b", -2)}
---
return {("hello"):match("l+"), ("hello"):match("(h)(e)"), ("hello"):match("()ll()"), ("hello"):match("x"), ("key=val"):match("(%w+)=(%w+)")}
---
return {("  trim  "):match("^%s*(.-)%s*$"), ("2024-01-02"):match("(%d+)-(%d+)-(%d+)")}
---
return {("hello world"):gsub("o", "0"), ("hello"):gsub("", "-"), ("hello"):gsub("l", "L", 1), ("abc"):gsub("%w", "%0%0")}
---
return {("hello world"):gsub("(%w+) (%w+)", "%2 %1"), ("abc"):gsub("b", {b = "X"}), ("abc"):gsub("%w", {a = 1, b = false})}
---
return {("abc"):gsub("%w", function (c) if c == "b" then return "[" .. c .. "]" end end)}
---
return ("abc"):gsub("b", "%2")
---
return ("abc"):gsub("b", "%")
---
return ("abc"):gsub("b", "%%x")
---
return ("abc"):gsub("b", function () return {} end)
---
return ("abc"):gsub("b")
---
return ("abc"):gsub("b", true)
---
return ("abc"):gsub("^a", "x"), ("aaa"):gsub("^a", "x")
---
return ("abc"):gsub("b", "x", 0)
---
local r = {} for k, v in ("a=1, b=2"):gmatch("(%w+)=(%w+)") do r[#r + 1] = k .. v end return r
---
local r = {} for w in ("one two"):gmatch("%a+") do r[#r + 1] = w end return r
---
local r = {} for p in ("abc"):gmatch("()") do r[#r + 1] = p end return r
---
local r = {} for a in ("aXbX"):gmatch("^a") do r[#r + 1] = a end return #r
---
return {("f(a(b)c)d"):match("%b()"), ("f(a"):match("%b()") or "none", ("THE (quick) fox"):find("%((%a+)%)")}
---
return {("THE (quick) fox"):gsub("%f[%a]%a+", "X")}
---
return {("x^y"):match("%^"), ("a-b"):match("a%-b"), ("[x]"):match("%[(.-)%]"), ("a]b"):match("[]]"), ("a-b"):match("[a%-]+")}
---
return {("abc123"):match("[a-c]+"), ("abc123"):match("[^a-c]+"), ("a.b"):match("[.]"), ("é"):match("[\128-\255]+")}
---
return {("aaa"):match("a-"), ("aaab"):match("a-b"), ("aaa"):match("a?a?a?a?"), ("abab"):match("(ab)%1")}
---
return ("x"):match("(")
---
return ("x"):match(")")
---
return ("x"):match("%")
---
return ("x"):match("[")
---
return ("x"):match("[a")
---
return ("x"):match("%b")
---
return ("x"):match("%f")
---
return ("x"):match("%1")
---
return ("x"):match("(x%1)")
---
return ("y"):match("x(")
---
return ("a\0b"):match("%z")
---
return {("\t\n\v"):match("%s+"):len(), ("\1\2"):match("%c+"):len(), ("!?"):match("%p+"), ("aF9g"):match("%x+"), ("Ab"):match("%u%l")}
---
return {("x"):rep(3):len(), ("%d"):rep(2), #("x"):rep(1000)}
---
return ("x"):nothing()
---
return ("x").nothing == nil
---
return ("x").y.z
---
return string.find("a", "a", 1, true, 5)
