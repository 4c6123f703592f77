//! The library `bit`, which works on signed 32-bit integers.

use mlua::{Lua, Result, Table, Variadic};

type Unary = fn(i32) -> i32;
type Binary = fn(i32, i32) -> i32;

fn bits(number: f64) -> i32 {
    number.round_ties_even() as i64 as i32
}

pub(super) fn library(lua: &Lua) -> Result<Table> {
    let library = lua.create_table()?;
    let unary: [(_, Unary); 3] = [("tobit", |a| a), ("bnot", |a| !a), ("bswap", i32::swap_bytes)];
    for (name, operation) in unary {
        library.set(name, lua.create_function(move |_, a| Ok(operation(bits(a))))?)?;
    }
    let logical: [(_, Binary); 3] = [("band", |a, b| a & b), ("bor", |a, b| a | b), ("bxor", |a, b| a ^ b)];
    for (name, operation) in logical {
        let fold = move |_: &Lua, (first, rest): (f64, Variadic<f64>)| {
            Ok(rest.into_iter().map(bits).fold(bits(first), operation))
        };
        library.set(name, lua.create_function(fold)?)?;
    }
    let shifts: [(_, Binary); 5] = [
        ("lshift", |a, count| a << count),
        ("rshift", |a, count| (a as u32 >> count) as i32),
        ("arshift", |a, count| a >> count),
        ("rol", |a, count| a.rotate_left(count as u32)),
        ("ror", |a, count| a.rotate_right(count as u32)),
    ];
    for (name, operation) in shifts {
        library.set(name, lua.create_function(move |_, (a, count)| Ok(operation(bits(a), bits(count) & 31)))?)?;
    }
    library.set("tohex", lua.create_function(to_hex)?)?;
    Ok(library)
}

/// A negative number of digits selects upper case.
fn to_hex(_: &Lua, (number, digits): (f64, Option<f64>)) -> Result<String> {
    let digits = digits.map_or(8, bits);
    let text = format!("{:08x}", bits(number)).split_off(8 - digits.unsigned_abs().min(8) as usize);
    Ok(if digits < 0 { text.to_ascii_uppercase() } else { text })
}
