//! LISTEN, NOTIFY, UNLISTEN.

use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::utility::PlainUtility;

pub(super) fn listen(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    Ok(Utility::Plain(PlainUtility::Listen(p.name()?.text.into_string())))
}

/// `UNLISTEN { name | * }`
pub(super) fn unlisten(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    let channel = if p.eat_operator("*") { None } else { Some(p.name()?.text.into_string()) };
    Ok(Utility::Plain(PlainUtility::Unlisten(channel)))
}

/// `NOTIFY name [, 'payload']`
pub(super) fn notify(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    let channel = p.name()?.text.into_string();
    let payload = if p.eat(',') { p.text_constant()?.into_string() } else { String::new() };
    Ok(Utility::Plain(PlainUtility::Notify { channel, payload }))
}
