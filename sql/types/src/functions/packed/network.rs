//! Network addresses.

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::packed::network::{Address, widen};
use crate::packed::packed;
use crate::ty::TypeId;

use super::args::{Bytes, Cidr, Inet};

fn refuse(state: SqlState, message: impl Into<String>) -> SqlError {
    SqlError::new(state, message)
}

fn out_of_range() -> SqlError {
    refuse(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "result is out of range")
}

/// Sets the netmask length. -1 means the full address width.
fn with_mask(address: Address, bits: i32) -> Result<Address, SqlError> {
    let width = address.width();
    match u8::try_from(bits) {
        Ok(bits) if bits <= width => Ok(Address { bits, ..address }),
        _ if bits == -1 => Ok(Address { bits: width, ..address }),
        _ => Err(refuse(SqlState::INVALID_PARAMETER_VALUE, format!("invalid mask length: {bits}"))),
    }
}

fn bitwise(a: Address, b: Address, verb: &str, combine: fn(u128, u128) -> u128) -> Result<Inet, SqlError> {
    if a.v6 != b.v6 {
        let message = format!("cannot {verb} inet values of different sizes");
        return Err(refuse(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(Inet(Address { address: combine(a.address, b.address), bits: a.bits.max(b.bits), ..a }))
}

fn plus(address: Address, by: i64) -> Result<Inet, SqlError> {
    let moved = match by {
        0.. => address.address.checked_add(by.unsigned_abs().into()),
        _ => address.address.checked_sub(by.unsigned_abs().into()),
    };
    let moved = moved.filter(|moved| *moved <= address.all()).ok_or_else(out_of_range)?;
    Ok(Inet(Address { address: moved, ..address }))
}

fn difference(a: Address, b: Address) -> Result<i64, SqlError> {
    if a.v6 != b.v6 {
        let message = "cannot subtract inet values of different sizes";
        return Err(refuse(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let distance = i128::try_from(a.address.abs_diff(b.address)).map_err(|_| out_of_range())?;
    let distance = if a.address < b.address { -distance } else { distance };
    i64::try_from(distance).map_err(|_| out_of_range())
}

/// Returns the smallest network that contains both.
fn merge(a: Address, b: Address) -> Result<Cidr, SqlError> {
    if a.v6 != b.v6 {
        let message = "cannot merge addresses from different families";
        return Err(refuse(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let unused = 128 - u32::from(a.width());
    let common = ((a.address ^ b.address) << unused).leading_zeros().min(u32::from(a.width())) as u8;
    Ok(Cidr(Address { bits: common.min(a.bits).min(b.bits), ..a }.network()))
}

/// Combines two MAC addresses bytewise.
fn mac(ty: TypeId, a: Bytes<'_>, b: Bytes<'_>, combine: fn(u8, u8) -> u8) -> Datum {
    packed(ty, a.0.iter().zip(b.0).map(|(a, b)| combine(*a, *b)).collect::<Vec<u8>>())
}

/// Keeps the manufacturer prefix (the first three bytes) and zeroes the rest.
fn manufacturer(ty: TypeId, address: Bytes<'_>) -> Datum {
    packed(ty, address.0.iter().enumerate().map(|(at, byte)| if at < 3 { *byte } else { 0 }).collect::<Vec<u8>>())
}

fn narrow(address: Bytes<'_>) -> Result<Datum, SqlError> {
    match address.0 {
        [a, b, c, 0xff, 0xfe, d, e, f] => Ok(packed(TypeId::MACADDR, vec![*a, *b, *c, *d, *e, *f])),
        _ => Err(refuse(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "macaddr8 data out of range to convert to macaddr")
            .hint(
                "Only addresses that have FF and FE as values in the 4th and 5th bytes from the left, for example \
             xx:xx:xx:ff:fe:xx:xx:xx, are eligible to be converted from macaddr8 to macaddr.",
            )),
    }
}

fn with_bit_7(address: Bytes<'_>) -> Datum {
    let mut bytes = address.0.to_vec();
    if let Some(first) = bytes.first_mut() {
        *first |= 0x02;
    }
    packed(TypeId::MACADDR8, bytes)
}

functions! {
    598 abbrev(INET) -> TEXT = f!(|a: Address| a.show(false));
    599 abbrev(CIDR) -> TEXT = f!(|a: Address| a.abbreviated());
    605 set_masklen(INET, INT4) -> INET = f!(|a: Address, bits: i32| with_mask(a, bits).map(Inet));
    635 set_masklen(CIDR, INT4) -> CIDR = f!(|a: Address, bits: i32| with_mask(a, bits).map(|a| Cidr(a.network())));
    683 network(INET) -> CIDR = f!(|a: Address| Cidr(a.network()));
    696 netmask(INET) -> INET = f!(|a: Address| Inet(Address { address: a.all() & !a.host_mask(), bits: a.width(), ..a }));
    697 masklen(INET) -> INT4 = f!(|a: Address| i32::from(a.bits));
    698 broadcast(INET) -> INET = f!(|a: Address| Inet(Address { address: a.address | a.host_mask(), ..a }));
    699 host(INET) -> TEXT = f!(|a: Address| a.host());
    711 family(INET) -> INT4 = f!(|a: Address| if a.v6 { 6 } else { 4 });
    730 text(INET) -> TEXT = f!(|a: Address| a.show(true));
    1362 hostmask(INET) -> INET = f!(|a: Address| Inet(Address { address: a.host_mask(), bits: a.width(), ..a }));
    1715 cidr(INET) -> CIDR = f!(|a: Address| Cidr(a.network()));
    927 network_sub(INET, INET) -> BOOL = f!(|a: Address, b: Address| b.bits < a.bits && b.covers(a));
    928 network_subeq(INET, INET) -> BOOL = f!(|a: Address, b: Address| b.covers(a));
    929 network_sup(INET, INET) -> BOOL = f!(|a: Address, b: Address| a.bits < b.bits && a.covers(b));
    930 network_supeq(INET, INET) -> BOOL = f!(|a: Address, b: Address| a.covers(b));
    3551 network_overlap(INET, INET) -> BOOL = f!(|a: Address, b: Address| a.covers(b) || b.covers(a));
    2627 inetnot(INET) -> INET = f!(|a: Address| Inet(Address { address: !a.address & a.all(), ..a }));
    2628 inetand(INET, INET) -> INET = f!(|a: Address, b: Address| bitwise(a, b, "AND", |a, b| a & b));
    2629 inetor(INET, INET) -> INET = f!(|a: Address, b: Address| bitwise(a, b, "OR", |a, b| a | b));
    2630 inetpl(INET, INT8) -> INET = f!(|a: Address, by: i64| plus(a, by));
    2631 int8pl_inet(INT8, INET) -> INET = f!(|by: i64, a: Address| plus(a, by));
    2632 inetmi_int8(INET, INT8) -> INET = f!(|a: Address, by: i64| plus(a, by.checked_neg().ok_or_else(out_of_range)?));
    2633 inetmi(INET, INET) -> INT8 = f!(|a: Address, b: Address| difference(a, b));
    4063 inet_merge(INET, INET) -> CIDR = f!(|a: Address, b: Address| merge(a, b));
    4071 inet_same_family(INET, INET) -> BOOL = f!(|a: Address, b: Address| a.v6 == b.v6);

    753 trunc(MACADDR) -> MACADDR = f!(|a: Bytes| manufacturer(TypeId::MACADDR, a));
    4112 trunc(MACADDR8) -> MACADDR8 = f!(|a: Bytes| manufacturer(TypeId::MACADDR8, a));
    3144 macaddr_not(MACADDR) -> MACADDR = f!(|a: Bytes| mac(TypeId::MACADDR, a, a, |a, _| !a));
    3145 macaddr_and(MACADDR, MACADDR) -> MACADDR = f!(|a: Bytes, b: Bytes| mac(TypeId::MACADDR, a, b, |a, b| a & b));
    3146 macaddr_or(MACADDR, MACADDR) -> MACADDR = f!(|a: Bytes, b: Bytes| mac(TypeId::MACADDR, a, b, |a, b| a | b));
    4120 macaddr8_not(MACADDR8) -> MACADDR8 = f!(|a: Bytes| mac(TypeId::MACADDR8, a, a, |a, _| !a));
    4121 macaddr8_and(MACADDR8, MACADDR8) -> MACADDR8 = f!(|a: Bytes, b: Bytes| mac(TypeId::MACADDR8, a, b, |a, b| a & b));
    4122 macaddr8_or(MACADDR8, MACADDR8) -> MACADDR8 = f!(|a: Bytes, b: Bytes| mac(TypeId::MACADDR8, a, b, |a, b| a | b));
    4123 macaddr8(MACADDR) -> MACADDR8 = f!(|a: Bytes| packed(TypeId::MACADDR8, widen(a.0)));
    4124 macaddr(MACADDR8) -> MACADDR = f!(|a: Bytes| narrow(a));
    4125 macaddr8_set7bit(MACADDR8) -> MACADDR8 = f!(|a: Bytes| with_bit_7(a));
}
