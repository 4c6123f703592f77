//! Cost of compiling typical expressions (once per plan) and of evaluating them (once per row).

use std::hint::black_box;

use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_eval::{Code, Frame, Scope, Unsupported, compile};
use cairn_sql_types::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use cairn_sql_types::{Datum, Type, TypeId, operators};
use criterion::{Criterion, criterion_group, criterion_main};

/// Maps columns to one row of datums, as the analytics executor does.
struct OneRow;

impl Scope for OneRow {
    fn column(&self, _: RelId, column: usize, _: TypeId) -> Result<Code, Unsupported> {
        Ok(Code::Column { source: 0, column: column as u16 })
    }

    fn is_single_execution(&self) -> bool {
        true
    }
}

fn int(value: i32) -> Expr {
    Expr::Const(Datum::Int4(value), Type::plain(TypeId::INT4))
}

fn op(left: Expr, name: &str, right: Expr) -> Expr {
    let function = operators::exact(name, Some(left.ty().id), right.ty().id).expect("the operator exists").function;
    Expr::Call { function, args: vec![left, right], ty: Type::plain(function.result) }
}

fn expressions() -> Vec<(&'static str, Expr)> {
    let (int4, text) = (Type::plain(TypeId::INT4), Type::plain(TypeId::TEXT));
    let a = || Expr::Column(RelId(0), 0, int4);
    let b = || Expr::Column(RelId(0), 1, text);
    let equal = operators::exact("=", Some(TypeId::INT4), TypeId::INT4).expect("the operator exists").function;
    let in_list = |len| Expr::InList { arg: Box::new(a()), list: (0..len).map(int).collect(), equal, negated: false };
    let text_equal = op(b(), "=", Expr::Const(Datum::text("shipped"), text));
    let branches = [10, 100, 1000].map(|bound| (op(a(), "<", int(bound)), int(bound))).into();
    vec![
        // a + $1
        ("add", op(a(), "+", Expr::Param(0, int4))),
        // a >= 1 AND a < 1000 AND b = 'shipped'
        ("filter", Expr::And(vec![op(a(), ">=", int(1)), op(a(), "<", int(1000)), text_equal])),
        // CASE WHEN a < 10 THEN 10 WHEN a < 100 THEN 100 WHEN a < 1000 THEN 1000 ELSE 0 END
        ("case", Expr::Case { branches, otherwise: Box::new(int(0)), ty: int4 }),
        // Searched linearly, without a match.
        ("in_5", in_list(5)),
        // Hashed.
        ("in_1000", in_list(1000)),
    ]
}

fn benches(criterion: &mut Criterion) {
    let settings = EvalSettings::default();
    let context = EvalContext { settings: &settings, host: &NoCatalogHost };
    let (params, row) = ([Datum::Int4(-15)], [Datum::Int4(500), Datum::text("shipped")]);
    let sources = [&row[..]];
    let frame = Frame { sources: &sources, ..Frame::new(&context, &params, None) };
    for (name, expr) in expressions() {
        let code = compile(&expr, &mut OneRow).expect("the expression compiles");
        code.eval(&frame).expect("the expression evaluates");
        criterion.bench_function(&format!("compile/{name}"), |bencher| {
            bencher.iter(|| compile(black_box(&expr), &mut OneRow))
        });
        criterion.bench_function(&format!("eval/{name}"), |bencher| bencher.iter(|| code.eval(black_box(&frame))));
    }
}

criterion_group!(all, benches);
criterion_main!(all);
