//! `= <> < <= > >=` of packed values. Every such type is compared bytewise.

use crate::datum::Datum;
use crate::functions::declare::{f, functions};

use super::args::Bytes;

fn greater(a: &Datum, b: &Datum) -> Datum {
    if crate::compare::compare(crate::TypeId::ANY, a, b).is_ge() { a.clone() } else { b.clone() }
}

fn less(a: &Datum, b: &Datum) -> Datum {
    if crate::compare::compare(crate::TypeId::ANY, a, b).is_le() { a.clone() } else { b.clone() }
}

functions! {
    830 macaddr_eq(MACADDR, MACADDR) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    831 macaddr_lt(MACADDR, MACADDR) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    832 macaddr_le(MACADDR, MACADDR) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    833 macaddr_gt(MACADDR, MACADDR) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    834 macaddr_ge(MACADDR, MACADDR) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    835 macaddr_ne(MACADDR, MACADDR) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    836 macaddr_cmp(MACADDR, MACADDR) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    920 network_eq(INET, INET) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    921 network_lt(INET, INET) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    922 network_le(INET, INET) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    923 network_gt(INET, INET) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    924 network_ge(INET, INET) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    925 network_ne(INET, INET) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    926 network_cmp(INET, INET) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    3562 network_larger(INET, INET) -> INET = f!(|a: &Datum, b: &Datum| greater(a, b));
    3563 network_smaller(INET, INET) -> INET = f!(|a: &Datum, b: &Datum| less(a, b));
    4113 macaddr8_eq(MACADDR8, MACADDR8) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    4114 macaddr8_lt(MACADDR8, MACADDR8) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    4115 macaddr8_le(MACADDR8, MACADDR8) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    4116 macaddr8_gt(MACADDR8, MACADDR8) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    4117 macaddr8_ge(MACADDR8, MACADDR8) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    4118 macaddr8_ne(MACADDR8, MACADDR8) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    4119 macaddr8_cmp(MACADDR8, MACADDR8) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    1352 timetz_eq(TIMETZ, TIMETZ) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    1353 timetz_ne(TIMETZ, TIMETZ) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    1354 timetz_lt(TIMETZ, TIMETZ) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    1355 timetz_le(TIMETZ, TIMETZ) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    1356 timetz_ge(TIMETZ, TIMETZ) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    1357 timetz_gt(TIMETZ, TIMETZ) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    1358 timetz_cmp(TIMETZ, TIMETZ) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    1379 timetz_larger(TIMETZ, TIMETZ) -> TIMETZ = f!(|a: &Datum, b: &Datum| greater(a, b));
    1380 timetz_smaller(TIMETZ, TIMETZ) -> TIMETZ = f!(|a: &Datum, b: &Datum| less(a, b));
    1581 biteq(BIT, BIT) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    1582 bitne(BIT, BIT) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    1592 bitge(BIT, BIT) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    1593 bitgt(BIT, BIT) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    1594 bitle(BIT, BIT) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    1595 bitlt(BIT, BIT) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    1596 bitcmp(BIT, BIT) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    1666 varbiteq(VARBIT, VARBIT) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    1667 varbitne(VARBIT, VARBIT) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    1668 varbitge(VARBIT, VARBIT) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    1669 varbitgt(VARBIT, VARBIT) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    1670 varbitle(VARBIT, VARBIT) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    1671 varbitlt(VARBIT, VARBIT) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    1672 varbitcmp(VARBIT, VARBIT) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    888 cash_eq(MONEY, MONEY) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    889 cash_ne(MONEY, MONEY) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    890 cash_lt(MONEY, MONEY) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    891 cash_le(MONEY, MONEY) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    892 cash_gt(MONEY, MONEY) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    893 cash_ge(MONEY, MONEY) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    377 cash_cmp(MONEY, MONEY) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    898 cashlarger(MONEY, MONEY) -> MONEY = f!(|a: &Datum, b: &Datum| greater(a, b));
    899 cashsmaller(MONEY, MONEY) -> MONEY = f!(|a: &Datum, b: &Datum| less(a, b));
    3231 pg_lsn_lt(PG_LSN, PG_LSN) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    3232 pg_lsn_le(PG_LSN, PG_LSN) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    3233 pg_lsn_eq(PG_LSN, PG_LSN) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    3234 pg_lsn_ge(PG_LSN, PG_LSN) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    3235 pg_lsn_gt(PG_LSN, PG_LSN) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    3236 pg_lsn_ne(PG_LSN, PG_LSN) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    3251 pg_lsn_cmp(PG_LSN, PG_LSN) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    4187 pg_lsn_larger(PG_LSN, PG_LSN) -> PG_LSN = f!(|a: &Datum, b: &Datum| greater(a, b));
    4188 pg_lsn_smaller(PG_LSN, PG_LSN) -> PG_LSN = f!(|a: &Datum, b: &Datum| less(a, b));
    5034 xid8lt(XID8, XID8) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    5035 xid8gt(XID8, XID8) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    5036 xid8le(XID8, XID8) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    5037 xid8ge(XID8, XID8) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    5084 xid8eq(XID8, XID8) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    5085 xid8ne(XID8, XID8) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    5096 xid8cmp(XID8, XID8) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    5097 xid8_larger(XID8, XID8) -> XID8 = f!(|a: &Datum, b: &Datum| greater(a, b));
    5098 xid8_smaller(XID8, XID8) -> XID8 = f!(|a: &Datum, b: &Datum| less(a, b));
    1265 tidne(TID, TID) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    1292 tideq(TID, TID) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    2790 tidgt(TID, TID) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    2791 tidlt(TID, TID) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    2792 tidge(TID, TID) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    2793 tidle(TID, TID) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    2794 bttidcmp(TID, TID) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    2795 tidlarger(TID, TID) -> TID = f!(|a: &Datum, b: &Datum| greater(a, b));
    2796 tidsmaller(TID, TID) -> TID = f!(|a: &Datum, b: &Datum| less(a, b));
}
