//! `cjson.decode`. It builds Lua values as it reads, so Lua's memory limit covers them. Unlike serde_json, it accepts
//! strings that are not UTF-8, as Redis does.

use mlua::{Error, Lua, Result, Value};

use super::interpreter::{Run, check_running};

pub(super) fn decode(lua: &Lua, text: &[u8]) -> Result<Value> {
    let mut reader =
        Reader { lua, length: text.len(), rest: text, depth_max: Run::of(lua)?.json.decode_depth_max as usize };
    let value = reader.value(0)?;
    if reader.rest.trim_ascii_start().is_empty() { Ok(value) } else { Err(reader.expected("the end")) }
}

struct Reader<'a> {
    lua: &'a Lua,
    length: usize,
    depth_max: usize,
    rest: &'a [u8],
}

impl Reader<'_> {
    fn expected(&self, what: &str) -> Error {
        Error::runtime(format!("Expected {what} at character {}", self.length - self.rest.len() + 1))
    }

    fn accept(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_ascii_start();
        let after = self.rest.strip_prefix(token.as_bytes());
        self.rest = after.unwrap_or(self.rest);
        after.is_some()
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        if self.accept(token) { Ok(()) } else { Err(self.expected(token)) }
    }

    fn value(&mut self, depth: usize) -> Result<Value> {
        self.rest = self.rest.trim_ascii_start();
        match self.rest.first().copied() {
            Some(b'[' | b'{') if depth == self.depth_max => Err(Error::runtime("the JSON text is nested too deeply")),
            Some(open @ (b'[' | b'{')) => self.table(open == b'{', depth + 1),
            Some(b'"') => self.string(),
            Some(b't') => self.expect("true").map(|()| Value::Boolean(true)),
            Some(b'f') => self.expect("false").map(|()| Value::Boolean(false)),
            Some(b'n') => self.expect("null").map(|()| Value::NULL),
            _ => {
                let length = self.rest.iter().take_while(|byte| b"0123456789+-.eE".contains(byte)).count();
                let number =
                    String::from_utf8_lossy(&self.rest[..length]).parse().map_err(|_| self.expected("value"))?;
                self.rest = &self.rest[length..];
                Ok(Value::Number(number))
            }
        }
    }

    fn table(&mut self, is_object: bool, depth: usize) -> Result<Value> {
        self.rest = &self.rest[1..];
        let (table, mut count) = (self.lua.create_table()?, 0);
        while !self.accept(if is_object { "}" } else { "]" }) {
            check_running(self.lua, ())?;
            if count > 0 {
                self.expect(",")?;
            }
            count += 1;
            let key = match is_object {
                true => self.string().and_then(|name| self.expect(":").map(|()| name))?,
                false => Value::Integer(count),
            };
            table.raw_set(key, self.value(depth)?)?;
        }
        Ok(Value::Table(table))
    }

    fn string(&mut self) -> Result<Value> {
        self.expect("\"")?;
        let mut text = Vec::new();
        loop {
            let plain =
                memchr::memchr2(b'"', b'\\', self.rest).ok_or_else(|| self.expected("the end of the string"))?;
            text.extend_from_slice(&self.rest[..plain]);
            self.rest = &self.rest[plain..];
            if self.accept("\"") {
                return self.lua.create_string(text).map(Value::String);
            }
            let character = self.escape().ok_or_else(|| self.expected("a valid escape"))?;
            text.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        }
    }

    fn escape(&mut self) -> Option<char> {
        if self.rest.starts_with(b"\\u") {
            return char::decode_utf16(std::iter::from_fn(|| self.code_unit())).next()?.ok();
        }
        let letter = self.rest.split_off(..2)?[1];
        b"\"\\/bfnrt".iter().position(|known| *known == letter).map(|at| char::from(b"\"\\/\x08\x0c\n\r\t"[at]))
    }

    fn code_unit(&mut self) -> Option<u16> {
        let digits = self.rest.split_off(..6)?.strip_prefix(b"\\u")?;
        digits.iter().try_fold(0_u16, |unit, digit| Some(unit << 4 | char::from(*digit).to_digit(16)? as u16))
    }
}
