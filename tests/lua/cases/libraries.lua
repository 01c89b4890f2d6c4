return {cjson.encode({1, 2, 3}), cjson.encode({}), cjson.encode({a = 1}), cjson.encode("a/b\n\"\\\t\1\127"), cjson.encode(1.5), cjson.encode(true), cjson.encode(nil), cjson.encode(cjson.null)}
---
return {cjson.encode({1, nil, 3}), cjson.encode({[1] = 1, [3] = 3}), cjson.encode({[2] = 1}), cjson.encode({{}, {{}}})}
---
return cjson.encode({[1] = 1, [100] = 2})
---
return cjson.encode({[1.5] = 1})
---
return cjson.encode({[true] = 1})
---
return cjson.encode(1/0)
---
return cjson.encode(0/0)
---
return cjson.encode(function () end)
---
return cjson.encode()
---
return cjson.encode(1, 2)
---
local t = {} t[1] = t return cjson.encode(t)
---
return {cjson.encode(123456789012345), cjson.encode(0.1), cjson.encode(1e100), cjson.encode(-0.5), cjson.encode(100)}
---
local t = cjson.decode('{"a": [1, 2.5, "x", true, false, null], "b": {"c": {}}}') return {t.a[1], tostring(t.a[2]), t.a[3], t.a[4], t.a[5], t.a[6] == cjson.null, type(t.b.c)}
---
return {cjson.decode('"\\u00e9\\ud83d\\ude00\\n\\/\\"x"'), cjson.decode('[]')[1] == nil, cjson.decode(' 5 '), cjson.decode('-1e2')}
---
return cjson.decode('{"a":1')
---
return cjson.decode('[1,]')
---
return cjson.decode('[1 2]')
---
return cjson.decode('{1:2}')
---
return cjson.decode('{"a" 2}')
---
return cjson.decode('{"a":}')
---
return cjson.decode('{"a":1,}')
---
return cjson.decode('')
---
return cjson.decode('nope')
---
return cjson.decode('truex')
---
return cjson.decode('"abc')
---
return cjson.decode('"\\x"')
---
return cjson.decode('"\\u12"')
---
return cjson.decode('"\\ud800"')
---
return cjson.decode('1 2')
---
return cjson.decode('01')
---
return cjson.decode('-')
---
return cjson.decode('+1')
---
return tostring(cjson.decode('Infinity'))
---
return cjson.decode('0x10')
---
return cjson.decode('[1e5, 1E+2, 1e-2]')[1]
---
return cjson.decode({})
---
return cjson.decode()
---
return cjson.decode('a\0')
---
return cjson.decode('\0a')
---
return cjson.decode(string.rep('[', 1001) .. string.rep(']', 1001))
---
return #cjson.decode(string.rep('[', 999) .. string.rep(']', 999))
---
local r = {cjson.decode_max_depth(2), pcall(cjson.decode, '[[[1]]]')} cjson.decode_max_depth(1000) return r
---
cjson.encode_number_precision(3) local s = cjson.encode(3.14159) cjson.encode_number_precision(14) return s
---
local r = {cjson.encode_sparse_array(true, 1, 1)} cjson.encode_sparse_array(false, 2, 10) return r
---
cjson.encode_sparse_array(true) local s = cjson.encode({[100] = 2}) cjson.encode_sparse_array(false) return s
---
return cjson.encode_max_depth(0)
---
return cjson.encode_invalid_numbers("x")
---
local r = {cjson.encode_invalid_numbers("null"), cjson.encode(1/0)} cjson.encode_invalid_numbers(false) return r
---
local t = cjson.decode(cjson.encode({x = {1, {y = "z"}}})) return t.x[2].y
---
return {cmsgpack.pack(1), cmsgpack.pack(-1), cmsgpack.pack(200), cmsgpack.pack(-200), cmsgpack.pack(70000), cmsgpack.pack(-70000), cmsgpack.pack(2 ^ 40), cmsgpack.pack(-2 ^ 40), cmsgpack.pack(1.5), cmsgpack.pack(0.1)}
---
return {cmsgpack.pack("a"), cmsgpack.pack(("x"):rep(40)), cmsgpack.pack(true), cmsgpack.pack(false), cmsgpack.pack(nil), cmsgpack.pack({1, 2}), cmsgpack.pack({a = 1}), cmsgpack.pack({}), cmsgpack.pack(1, "x")}
---
return {cmsgpack.unpack(cmsgpack.pack(1, "two", {3, {four = 4}}, true))}
---
return {cmsgpack.unpack("\204\200\205\1\0\208\255\209\255\0\210\255\255\255\255\203\63\240\0\0\0\0\0\0")}
---
return cmsgpack.unpack("\193")
---
return cmsgpack.unpack("\205\1")
---
return cmsgpack.unpack("\146\1")
---
return cmsgpack.pack()
---
return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3)), cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3), 2), cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 2)}
---
return cmsgpack.unpack_one("x", 5)
---
return cmsgpack.unpack_one("x", -1)
---
return cmsgpack.unpack("")
---
return cmsgpack.pack({[1] = "a", [3] = "c"})
---
local t = {} for i = 1, 20 do t = {t} end return #cmsgpack.pack(t)
---
return {struct.pack(">I2", 258), struct.pack("<I2", 258), struct.pack(">i4", -2), struct.pack("b", -1), struct.pack("B", 255), struct.pack(">l", 1), struct.pack(">h", 1)}
---
return {struct.pack("s", "abc"), struct.pack("c2", "abc"), struct.pack("c0", "abc"), struct.pack(">d", 1.5), struct.pack(">f", 1.5), struct.pack("x"), struct.pack("!4 b i4", 1, 2)}
---
return {struct.unpack(">I2", "\1\2"), struct.unpack(">i2", "\255\254"), struct.unpack("s", "abc\0def"), struct.unpack("bc0", "\2abc")}
---
return {struct.unpack(">I2", "x\1\2", 2)}
---
return struct.unpack(">I4", "ab")
---
return struct.unpack("s", "abc")
---
return struct.unpack("c0", "abc")
---
return struct.pack("i33", 1)
---
return struct.pack("!3 i4", 1)
---
return struct.pack("z", 1)
---
return struct.pack("c5", "abc")
---
return struct.pack("i4")
---
return {struct.size("i4"), struct.size(">!8 b d"), struct.size("bhlT"), struct.size("c10")}
---
return struct.size("s")
---
return struct.size("c0")
---
return struct.pack("i99999999999", 1)
---
return struct.unpack("b", "a", 0)
---
return {redis.sha1hex(""), redis.sha1hex("abc"), redis.sha1hex(1)}
---
return redis.sha1hex()
---
return {redis.REPL_ALL, redis.REPL_NONE, redis.LOG_WARNING, redis.LOG_DEBUG}
---
return redis.error_reply("CODE text")
---
return redis.error_reply("single")
---
return redis.error_reply("-ERR with dash")
---
return redis.error_reply({})
---
return redis.status_reply("fine")
---
return redis.status_reply()
---
return {err = "ERR in a table"}
---
return {ok = "in a table"}
---
return {double = 2.5}
---
return {1, {err = "ERR nested"}, {ok = "nested"}}
---
return {1.9, -1.9, 2 ^ 53, "x", true, false, {}}
---
redis.setresp(3) return {true, false}
---
return redis.setresp(5)
---
return redis.setresp()
---
return redis.call()
---
return redis.call("ECHO", "x")
---
return redis.call("ECHO", 15)
---
return redis.call("ECHO", {})
---
return redis.call("ECHO", nil)
---
return redis.call("PING")
---
return redis.call("PING").ok
---
return redis.call("NOSUCH")
---
return redis.call("ECHO")
---
return redis.pcall("NOSUCH")
---
return redis.pcall("NOSUCH").err
---
return {pcall(redis.call, "NOSUCH")}
---
local ok, e = pcall(function () return redis.call("NOSUCH") end) return type(e) .. tostring(e)
---
return redis.pcall()
---
return redis.log(redis.LOG_DEBUG, "x") == nil
---
return redis.log("x", "y")
---
return redis.log(1)
---
return redis.set_repl(redis.REPL_ALL) == nil
---
return redis.set_repl(100)
---
return redis.replicate_commands()
---
return {redis.breakpoint(), redis.debug("x") == nil}
---
return redis.acl_check_cmd("ECHO", "x")
---
return collectgarbage("nosuch")
---
return {collectgarbage(), type(collectgarbage("count")), type(gcinfo())}
