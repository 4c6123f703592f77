//! `currval()` and `lastval()` as constants. Their values are fixed during a statement that advances no sequence
//! that they read.

use cairn_sql_types::functions::procedure;
use cairn_sql_types::kernel::Volatility;
use cairn_sql_types::{Datum, SqlError};

use crate::stages::Visit;
use crate::tree::{Expr, Statement};

/// Evaluates an expression without columns.
type Evaluate<'a> = &'a dyn Fn(&Expr) -> Result<Datum, SqlError>;

impl Statement {
    /// Replaces the calls of `currval()` and `lastval()` whose values cannot change while the statement runs.
    pub fn inline_sequence_values(
        &mut self,
        evaluate: &dyn Fn(&Expr) -> Result<Datum, SqlError>,
    ) -> Result<(), SqlError> {
        let mut advanced = Advanced { evaluate, sequences: Vec::new(), unknown: false };
        self.visit(&mut advanced);
        match self {
            Statement::Insert(insert) => insert.defaults.iter_mut().for_each(|(_, value)| advanced.expr(value)),
            // The visitor does not see the defaults of its INSERT clauses.
            Statement::Merge(_) => return Ok(()),
            _ => {}
        }
        if advanced.unknown {
            return Ok(());
        }
        let mut inline = Inline { advanced, failed: None };
        self.visit(&mut inline);
        inline.failed.map_or(Ok(()), Err)
    }
}

/// The OID in a sequence function's first argument, if it is the same for every row.
fn sequence_of(args: &[Expr], evaluate: Evaluate<'_>) -> Option<u32> {
    let varies = |part: &Expr| match part {
        Expr::Const(..) | Expr::Param(..) | Expr::Relabel(..) | Expr::ViaText(..) => false,
        Expr::Call { function, .. } => function.volatility == Volatility::Volatile,
        _ => true,
    };
    match evaluate(args.first().filter(|arg| !arg.any(varies))?) {
        Ok(Datum::Oid(oid)) => Some(oid),
        _ => None,
    }
}

/// Collects the sequences that a statement may advance.
struct Advanced<'a> {
    evaluate: Evaluate<'a>,
    sequences: Vec<u32>,
    /// It may advance any sequence.
    unknown: bool,
}

impl Visit for Advanced<'_> {
    fn expr(&mut self, expr: &mut Expr) {
        if let Expr::Call { function, args, .. } = &*expr {
            self.unknown |= procedure::is_call(function.name);
            if matches!(function.name, "nextval" | "setval") {
                match sequence_of(args, self.evaluate) {
                    Some(sequence) => self.sequences.push(sequence),
                    None => self.unknown = true,
                }
            }
        }
        self.inside_expr(expr);
    }
}

/// Replaces the calls.
struct Inline<'a> {
    advanced: Advanced<'a>,
    failed: Option<SqlError>,
}

impl Visit for Inline<'_> {
    fn expr(&mut self, expr: &mut Expr) {
        let Advanced { evaluate, sequences, .. } = &self.advanced;
        let is_constant = match &*expr {
            Expr::Call { function, .. } if function.name == "lastval" => sequences.is_empty(),
            Expr::Call { function, args, .. } if function.name == "currval" => {
                sequence_of(args, *evaluate).is_some_and(|sequence| !sequences.contains(&sequence))
            }
            _ => false,
        };
        if !is_constant {
            return self.inside_expr(expr);
        }
        match evaluate(expr) {
            Ok(value) => *expr = Expr::Const(value, expr.ty()),
            Err(error) => self.failed = self.failed.take().or(Some(error)),
        }
    }
}
