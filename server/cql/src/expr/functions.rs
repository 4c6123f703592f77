//! The built-in functions.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

use cairn_cql_protocol::ast::Expr;
use cairn_cql_protocol::token::token;
use cairn_cql_protocol::value::json::{self, Dialect};
use cairn_cql_protocol::value::{self, MILLIS_PER_DAY, uuid_ticks};

use super::aggregate::Aggregate;
use super::{Binder, Term, numbers};
use crate::{Result, Type, Value, invalid, now_millis, unix_time};

/// From 1582-10-15, the epoch of UUIDs, to 1970, in units of 100 ns.
const UUID_EPOCH_TICKS: i64 = 122_192_928_000_000_000;
const TICKS_PER_MILLI: i64 = 10_000;

impl Binder<'_> {
    pub(super) fn call(&mut self, name: &str, arguments: &[Expr], expected: Option<&Type>) -> Result<(Term, Type)> {
        let volatile = |ty: Type, function: fn() -> Value| Ok((Term::strict(Vec::new(), move |_| Ok(function())), ty));
        // Later versions of CQL spell `toDate` as `to_date`.
        match (name.replace('_', "").as_str(), arguments) {
            ("now" | "currenttimeuuid", []) => volatile(Type::TimeUuid, new_time_uuid),
            ("uuid", []) => volatile(Type::Uuid, || Value::Uuid(with_version(rand::random(), 4))),
            ("currenttimestamp", []) => volatile(Type::Timestamp, || Value::Int(now_millis())),
            ("currentdate", []) => volatile(Type::Date, || Value::Int(now_millis() / MILLIS_PER_DAY)),
            ("currenttime", []) => volatile(Type::Time, || Value::Int(now_millis() % MILLIS_PER_DAY * 1_000_000)),
            ("token", _) => Ok((self.token(arguments)?, Type::BigInt)),
            ("ttl", [Expr::Column(name)]) => Ok((Term::Ttl(self.single_cell("ttl", name)?), Type::Int)),
            ("writetime", [Expr::Column(name)]) => {
                let at = self.single_cell("writeTime", name)?;
                self.table.require_timestamps("writetime()").map(|()| (Term::WriteTime(at), Type::BigInt))
            }
            (name @ "count", []) | (name @ ("count" | "min" | "max" | "sum" | "avg"), [_]) => {
                self.aggregate(name, arguments.first())
            }
            (name, [operand]) => self.unary(name, operand, expected),
            _ => invalid!("Unknown function {name} with {} arguments", arguments.len()),
        }
    }

    /// Returns the position of the column that `ttl` or `writetime` describes.
    fn single_cell(&mut self, function: &str, name: &str) -> Result<usize> {
        let at = self.column(name)?;
        if at < self.table.key_len {
            invalid!("Cannot use selection function {function} on PRIMARY KEY part {name}");
        } else if self.table.columns[at].is_multi_cell {
            invalid!("Cannot use selection function {function} on non-frozen column {name}");
        }
        Ok(at)
    }

    fn unary(&mut self, name: &str, operand: &Expr, expected: Option<&Type>) -> Result<(Term, Type)> {
        Ok(match name {
            "-" => {
                let minus_one = (Term::Constant(Value::Int(-1)), Type::TinyInt);
                numbers::arithmetic(self.bind(operand, expected)?, '*', minus_one)?
            }
            "todate" => (self.time_operand(operand, &Type::Date)?, Type::Date),
            "totimestamp" | "dateof" => (self.time_operand(operand, &Type::Timestamp)?, Type::Timestamp),
            "tounixtimestamp" | "unixtimestampof" => (self.time_operand(operand, &Type::Timestamp)?, Type::BigInt),
            "mintimeuuid" | "maxtimeuuid" => {
                let (offset, byte) = if name == "mintimeuuid" { (0, 0x80) } else { (TICKS_PER_MILLI - 1, 0x7F) };
                let term = self.assign(operand, &Type::Timestamp)?.map(move |millis| {
                    let ticks = millis
                        .as_int()
                        .unwrap_or(0)
                        .saturating_mul(TICKS_PER_MILLI)
                        .saturating_add(UUID_EPOCH_TICKS + offset);
                    Ok(time_uuid(ticks.clamp(0, (1 << 60) - 1) as u64, u64::from_be_bytes([byte; 8])))
                });
                (term, Type::TimeUuid)
            }
            "tojson" => {
                let (term, ty) = self.bind(operand, None)?;
                let print = move |values: &[Value]| Ok(Value::from(json::print(&values[0], &ty, Dialect::Client)));
                (Term::Call(Arc::new(print), vec![term]), Type::Text)
            }
            "fromjson" => {
                let Some(ty) = expected else { invalid!("fromJson() cannot be used in the selection clause") };
                let (term, target) = (self.assign(operand, &Type::Text)?, ty.clone());
                (
                    term.map(move |text| json::parse(&value::text::print(text, &Type::Text), &target, Dialect::Client)),
                    ty.clone(),
                )
            }
            _ => self.blob_conversion(name, operand)?,
        })
    }

    fn blob_conversion(&mut self, name: &str, operand: &Expr) -> Result<(Term, Type)> {
        let from_blob = name.strip_prefix("blobas").and_then(Type::native).map(|ty| (Type::Blob, ty));
        let to_blob = name.strip_suffix("asblob").and_then(Type::native).map(|ty| (ty, Type::Blob));
        let Some((source, target)) = from_blob.or(to_blob) else { invalid!("Unknown function {name} with 1 argument") };
        let (term, ty) = (self.assign(operand, &source)?, target.clone());
        Ok((term.map(move |own| value::decode(&value::to_bytes(own, &source), &target)), ty))
    }

    /// Binds a `timeuuid`, `timestamp` or `date`, and converts it to `target`.
    fn time_operand(&mut self, operand: &Expr, target: &Type) -> Result<Term> {
        let is_uuid = matches!(operand, Expr::Literal(cairn_cql_protocol::ast::Literal::Uuid, _));
        let expected = if is_uuid { Type::TimeUuid } else { Type::Timestamp };
        let (term, ty) = self.bind(operand, Some(&expected))?;
        numbers::cast(term, &ty, target)
    }

    fn token(&mut self, arguments: &[Expr]) -> Result<Term> {
        let types: Vec<Type> =
            self.table.columns[..self.table.partition_len].iter().map(|own| own.ty.clone()).collect();
        if arguments.len() != types.len() {
            invalid!("Invalid number of arguments in call to function token: {} required", types.len());
        }
        let operands = arguments.iter().zip(&types).map(|(own, ty)| self.assign(own, ty)).collect::<Result<_>>()?;
        Ok(Term::strict(operands, move |key| Ok(Value::Int(token(key.iter().zip(&types))))))
    }

    fn aggregate(&mut self, name: &str, operand: Option<&Expr>) -> Result<(Term, Type)> {
        let Some(mut aggregates) = self.aggregates.take() else {
            invalid!("The aggregate {name} is allowed only in the selection clause, and not inside another aggregate")
        };
        let (term, ty) = match operand {
            Some(operand) => self.bind(operand, None)?,
            None => (Term::Constant(Value::Bool(true)), Type::Boolean),
        };
        let aggregate = Aggregate::new(name, ty)?;
        let bound = (Term::Aggregate(aggregates.len()), aggregate.ty.clone());
        aggregates.push((aggregate, term));
        self.aggregates = Some(aggregates);
        Ok(bound)
    }
}

pub(super) fn uuid_millis(uuid: u128) -> i64 {
    (uuid_ticks(uuid) as i64 - UUID_EPOCH_TICKS).div_euclid(TICKS_PER_MILLI)
}

/// Sets the version and the variant of a UUID.
fn with_version(bits: u128, version: u128) -> u128 {
    (bits & !((0xF << 76) | (0x3 << 62))) | (version << 76) | (0x2 << 62)
}

fn time_uuid(ticks: u64, node: u64) -> Value {
    let high = (ticks << 32) | (((ticks >> 32) & 0xFFFF) << 16) | 0x1000 | (ticks >> 48);
    Value::TimeUuid((u128::from(high) << 64) | u128::from(node))
}

/// Returns a UUID that is greater than all earlier ones of this process.
fn new_time_uuid() -> Value {
    static NODE: LazyLock<u64> = LazyLock::new(|| with_version(rand::random(), 1) as u64);
    static NEXT_TICKS: AtomicU64 = AtomicU64::new(0);
    NEXT_TICKS.fetch_max((unix_time().as_nanos() / 100) as u64 + UUID_EPOCH_TICKS as u64, Ordering::Relaxed);
    time_uuid(NEXT_TICKS.fetch_add(1, Ordering::Relaxed), *NODE)
}
