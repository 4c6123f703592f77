//! Chains of `->`, `->>`, `#>`, `#>>` and `?` on a `jsonb` column. They read the stored document in place, and use its
//! offsets if it is long.
//!
//! A chain is compiled as a call of [`EXTRACTION`]. Its arguments are the ordinary code of the chain, the column, the OID
//! of the outermost function and the right operands.

use cairn_sql_binder::tree::Expr;
use cairn_sql_types::functions::json::offsets::{Document, Extracted};
use cairn_sql_types::kernel::{Body, Function, Volatility};
use cairn_sql_types::large::LARGE_BYTES;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::code::Code;
use crate::frame::{Frame, RowSource};
use crate::run::eval_all;

/// Marks the code of a chain. No host implements it.
pub(crate) static EXTRACTION: Function = Function {
    oid: 0,
    name: "jsonb_extraction",
    args: &[TypeId::ANY],
    optional: 0,
    variadic: true,
    result: TypeId::ANY,
    strict: false,
    volatility: Volatility::Immutable,
    body: Body::Host,
};

/// Returns what the function with this OID extracts from `jsonb`.
fn extracted_by(function: u32) -> Option<Extracted> {
    match function {
        3478 | 3215 | 3217 => Some(Extracted::Jsonb),
        3214 | 3216 | 3940 => Some(Extracted::Text),
        4047 => Some(Extracted::Exists),
        _ => None,
    }
}

/// If a call ends a chain, returns its column followed by its right operands.
pub(crate) fn operands<'e>(function: &Function, args: &'e [Expr]) -> Option<Vec<&'e Expr>> {
    extracted_by(function.oid)?;
    let [left, step] = args else { return None };
    let is_plain =
        |part: &Expr| matches!(part, Expr::Const(..) | Expr::Param(..) | Expr::Column(..) | Expr::Relabel(..));
    if step.any(|part| !is_plain(part)) {
        return None;
    }
    let mut operands = match left {
        Expr::Column(..) => vec![left],
        Expr::Call { function, args, .. } if extracted_by(function.oid) == Some(Extracted::Jsonb) => {
            operands(function, args)?
        }
        _ => return None,
    };
    operands.push(step);
    Some(operands)
}

/// Evaluates a call of [`EXTRACTION`].
#[inline(never)]
pub(crate) fn eval<R: RowSource>(args: &[Code], frame: &Frame<'_, R>) -> Result<Datum, SqlError> {
    if let [_, Code::TextColumn { source, column }, Code::Const(Datum::Oid(function)), steps @ ..] = args
        && let Some((text, offsets)) = frame.sources[usize::from(*source)].document(usize::from(*column))
        && let Some(result) = extracted_by(*function)
        // Without offsets, and for `?` on an array, a large value is walked, which the ordinary code offloads.
        && (text.len() <= LARGE_BYTES || !offsets.is_empty() && (result != Extracted::Exists || text[0] == b'{'))
    {
        return Document::new(text, offsets)?.extract(&eval_all(steps, frame)?, result);
    }
    args[0].eval(frame)
}
