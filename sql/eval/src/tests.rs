//! Tests of the evaluator on hand-built expression trees. The SQL corpus covers it through both executors.

use std::cell::Cell;

use cairn_sql_binder::tree::{Expr, RelId, Subscript};
use cairn_sql_types::kernel::{Body, EvalContext, EvalSettings, Function, Host, ScalarFn, Volatility};
use cairn_sql_types::{Array, Datum, SqlError, SqlState, Type, TypeId, large, operators};

use crate::{Code, Frame, RowSource, Scope, SubqueryResult, SubqueryResults, Unsupported, compile};

/// Counts volatile calls and offloaded calls. `random` returns 1, 2, 3 and so on.
#[derive(Default)]
struct CountingHost {
    random: Cell<u64>,
    draws: Cell<u64>,
    offloaded: Cell<u64>,
}

impl Host for CountingHost {
    fn call(&self, function: &'static Function, _: &EvalContext<'_>, _: &[Datum]) -> Result<Datum, SqlError> {
        Err(SqlError::unsupported(function.name))
    }

    fn draw(&self, _: &'static str, f: ScalarFn, context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
        self.draws.set(self.draws.get() + 1);
        f(context, args)
    }

    fn compute(&self, context: &EvalContext<'_>, call: large::Call) -> Result<Datum, SqlError> {
        self.offloaded.set(self.offloaded.get() + 1);
        call.run(context)
    }

    fn reg_out(&self, _: TypeId, _: u32) -> Option<String> {
        None
    }

    fn reg_in(&self, _: TypeId, name: &str) -> Result<u32, SqlError> {
        Err(SqlError::unsupported(name))
    }

    fn clock(&self) -> i64 {
        0
    }

    fn random(&self) -> u64 {
        self.random.set(self.random.get() + 1);
        self.random.get()
    }
}

static NEXT: Function = Function {
    oid: 0,
    name: "next",
    args: &[],
    optional: 0,
    variadic: false,
    result: TypeId::INT4,
    strict: true,
    volatility: Volatility::Volatile,
    body: Body::Scalar(|context, _| Ok(Datum::Int4(context.host.random() as i32))),
};

struct OneRow {
    single_execution: bool,
}

impl Scope for OneRow {
    fn column(&self, _: RelId, column: usize, _: TypeId) -> Result<Code, Unsupported> {
        Ok(Code::Column { source: 0, column: column as u16 })
    }

    fn is_single_execution(&self) -> bool {
        self.single_execution
    }
}

fn reusable(expr: &Expr) -> Code {
    compile(expr, &mut OneRow { single_execution: false }).unwrap()
}

fn single_execution(expr: &Expr) -> Code {
    compile(expr, &mut OneRow { single_execution: true }).unwrap()
}

/// The state of one execution.
#[derive(Default)]
struct Execution {
    host: CountingHost,
    settings: EvalSettings,
    params: Vec<Datum>,
    subs: Option<SubqueryResults>,
}

impl Execution {
    fn with_hash_cache() -> Self {
        Self { subs: Some(SubqueryResults::default()), ..Self::default() }
    }

    /// Returns the value's debug form, or the SQLSTATE of the error.
    fn eval_source(&self, code: &Code, row: impl RowSource) -> Result<String, SqlState> {
        let context = EvalContext { settings: &self.settings, host: &self.host };
        let value = code.eval(&Frame { sources: &[row], ..Frame::new(&context, &self.params, self.subs.as_ref()) });
        value.map(|value| format!("{value:?}")).map_err(|error| error.state())
    }

    fn eval(&self, code: &Code, row: &[Datum]) -> Result<String, SqlState> {
        self.eval_source(code, row)
    }
}

fn eval(expr: &Expr) -> Result<String, SqlState> {
    Execution::default().eval(&reusable(expr), &[])
}

fn ok(value: Datum) -> Result<String, SqlState> {
    Ok(format!("{value:?}"))
}

fn truth(value: Option<bool>) -> Datum {
    value.map_or(Datum::Null, Datum::Bool)
}

fn nullable(value: Option<i32>) -> Datum {
    value.map_or(Datum::Null, Datum::Int4)
}

fn int4() -> Type {
    Type::plain(TypeId::INT4)
}

fn int4_array() -> Type {
    Type::plain(TypeId::INT4.array().unwrap())
}

fn boolean(value: Option<bool>) -> Expr {
    Expr::Const(truth(value), Type::plain(TypeId::BOOL))
}

fn int(value: impl Into<Option<i32>>) -> Expr {
    Expr::Const(nullable(value.into()), int4())
}

fn array(values: &[Option<i32>]) -> Datum {
    Datum::Array(Array::from_elements(TypeId::INT4, values.iter().copied().map(nullable).collect()).into())
}

fn column(position: usize) -> Expr {
    Expr::Column(RelId(0), position, int4())
}

fn next() -> Expr {
    Expr::Call { function: &NEXT, args: Vec::new(), ty: int4() }
}

fn operator(name: &str, ty: TypeId) -> &'static Function {
    operators::exact(name, Some(ty), ty).unwrap().function
}

fn op(left: Expr, name: &str, right: Expr) -> Expr {
    let function = operator(name, left.ty().id);
    Expr::Call { function, args: vec![left, right], ty: Type::plain(function.result) }
}

fn failing() -> Expr {
    op(int(1), "/", int(0))
}

fn in_list(arg: Expr, list: Vec<Expr>, negated: bool) -> Expr {
    Expr::InList { equal: operator("=", arg.ty().id), arg: Box::new(arg), list, negated }
}

fn quantified(operand: Expr, name: &str, array: Expr, all: bool) -> Expr {
    Expr::Quantified { array: Box::new(array), test: Box::new(op(operand, name, Expr::Element(int4()))), all }
}

/// Asserts that the linear search, the per-execution hash set and the shared hash set agree on all rows.
fn assert_hashing_agrees(expr: &Expr, rows: &[Vec<Datum>]) {
    let (reusable, shared) = (reusable(expr), single_execution(expr));
    assert!(matches!(reusable, Code::HashedIn(_)), "{expr:?} is not hashed");
    let (linear, cached) = (Execution::default(), Execution::with_hash_cache());
    // Five rounds, so that every row is also tested after the switch from linear search.
    for row in rows.iter().cycle().take(rows.len() * 5) {
        let expected = linear.eval(&reusable, row);
        assert_eq!(cached.eval(&reusable, row), expected, "{expr:?} for {row:?}");
        assert_eq!(linear.eval(&shared, row), expected, "{expr:?} for {row:?}");
    }
}

#[test]
fn code_is_send_and_sync() {
    fn check<T: Send + Sync>() {}
    check::<Code>();
}

#[test]
fn logic_is_three_valued() {
    // In this order, AND is the minimum and OR is the maximum.
    let values = [Some(false), None, Some(true)];
    for a in 0..3 {
        assert_eq!(eval(&Expr::Not(Box::new(boolean(values[a])))), ok(truth(values[2 - a])));
        for b in 0..3 {
            let args = vec![boolean(values[a]), boolean(values[b])];
            assert_eq!(eval(&Expr::And(args.clone())), ok(truth(values[a.min(b)])));
            assert_eq!(eval(&Expr::Or(args)), ok(truth(values[a.max(b)])));
            let is = Expr::IsBool { arg: Box::new(boolean(values[a])), value: values[b], negated: false };
            assert_eq!(eval(&is), ok(Datum::Bool(a == b)));
        }
    }
}

#[test]
fn evaluation_stops_once_the_result_is_known() {
    let fails = op(failing(), "=", int(1));
    assert_eq!(eval(&Expr::And(vec![boolean(Some(false)), fails.clone()])), ok(Datum::Bool(false)));
    assert_eq!(eval(&Expr::Or(vec![boolean(Some(true)), fails.clone()])), ok(Datum::Bool(true)));
    assert_eq!(eval(&Expr::And(vec![boolean(None), fails.clone()])), Err(SqlState::DIVISION_BY_ZERO));
    assert_eq!(eval(&Expr::Coalesce(vec![int(None), int(2), failing()], int4())), ok(Datum::Int4(2)));
    let branches = vec![(boolean(None), failing()), (boolean(Some(true)), int(3)), (fails, failing())];
    assert_eq!(eval(&Expr::Case { branches, otherwise: Box::new(failing()), ty: int4() }), ok(Datum::Int4(3)));
}

#[test]
fn strict_calls_evaluate_all_arguments() {
    assert_eq!(eval(&op(int(None), "/", int(0))), ok(Datum::Null));
    assert_eq!(eval(&op(int(None), "+", failing())), Err(SqlState::DIVISION_BY_ZERO));
}

#[test]
fn null_tests_follow_postgresql() {
    let row = Expr::Row(vec![int(1), int(None)], Type::plain(TypeId::RECORD));
    for negated in [false, true] {
        assert_eq!(eval(&Expr::IsNull { arg: Box::new(row.clone()), negated }), ok(Datum::Bool(false)));
    }
    for (a, b) in [(None, None), (None, Some(1)), (Some(1), Some(1)), (Some(1), Some(2))] {
        let (left, right) = (Box::new(int(a)), Box::new(int(b)));
        let distinct = Expr::Distinct { equal: operator("=", TypeId::INT4), left, right, negated: false };
        assert_eq!(eval(&distinct), ok(Datum::Bool(a != b)));
    }
    let greatest = Expr::Extreme { greatest: true, args: vec![int(None), int(1), int(3), int(2)], ty: int4() };
    assert_eq!(eval(&greatest), ok(Datum::Int4(3)));
    let null_if = Expr::NullIf { value: Box::new(int(1)), test: Box::new(op(int(1), "=", int(None))) };
    assert_eq!(eval(&null_if), ok(Datum::Int4(1)));
}

#[test]
fn membership_is_unknown_with_nulls() {
    assert_eq!(eval(&in_list(int(1), vec![int(None), int(1)], false)), ok(Datum::Bool(true)));
    assert_eq!(eval(&in_list(int(2), vec![int(None), int(1)], true)), ok(Datum::Null));
    let of = |values: &[Option<i32>]| Expr::Const(array(values), int4_array());
    assert_eq!(eval(&quantified(int(None), "=", of(&[]), false)), ok(Datum::Bool(false)));
    assert_eq!(eval(&quantified(int(None), "<", of(&[]), true)), ok(Datum::Bool(true)));
    assert_eq!(eval(&quantified(int(1), "<", of(&[Some(2), None]), true)), ok(Datum::Null));
    assert_eq!(eval(&quantified(int(1), "<", of(&[None, Some(0)]), true)), ok(Datum::Bool(false)));
}

#[test]
fn arrays_are_built_and_subscripted() {
    let built = Expr::Array { elements: vec![int(7), int(8)], ty: int4_array(), nested: false };
    let at = |index: i32| Expr::Subscript {
        array: Box::new(built.clone()),
        subscripts: vec![Subscript::Index(int(index))],
        ty: int4(),
    };
    assert_eq!(eval(&at(2)), ok(Datum::Int4(8)));
    assert_eq!(eval(&at(3)), ok(Datum::Null));
}

#[test]
fn hashed_lists_and_arrays_agree_with_linear_search() {
    let rows = [Some(0), Some(9), Some(10), None].map(|value| vec![nullable(value)]);
    let numbers: Vec<Option<i32>> = (0..10).map(Some).collect();
    let with_null = [&numbers[..], &[None]].concat();
    for negated in [false, true] {
        for members in [&numbers, &with_null] {
            assert_hashing_agrees(&in_list(column(0), members.iter().copied().map(int).collect(), negated), &rows);
        }
        for value in [array(&numbers), array(&with_null), array(&[]), Datum::Null] {
            let name = if negated { "<>" } else { "=" };
            assert_hashing_agrees(&quantified(column(0), name, Expr::Const(value, int4_array()), negated), &rows);
        }
    }
}

#[test]
fn hashed_or_raises_only_the_errors_of_the_linear_search() {
    let arm = |n: i32| Expr::And(vec![op(column(0), "=", int(n)), op(op(int(10), "/", column(1)), "=", int(n))]);
    let or = Expr::Or((0..10).map(arm).collect());
    let values = [Some(0), Some(2), Some(5), Some(99), None].map(nullable);
    let rows: Vec<_> = values.iter().flat_map(|a| values.iter().map(move |b| vec![a.clone(), b.clone()])).collect();
    assert_hashing_agrees(&or, &rows);
    let skips_division = [Datum::Int4(99), Datum::Int4(0)];
    assert_eq!(Execution::default().eval(&single_execution(&or), &skips_division), ok(Datum::Bool(false)));
}

#[test]
fn reusable_code_hashes_each_execution_separately() {
    let code = reusable(&quantified(column(0), "=", Expr::Param(0, int4_array()), false));
    for member in [1, 2] {
        let execution = Execution { params: vec![array(&[Some(member)])], ..Execution::with_hash_cache() };
        for _ in 0..10 {
            assert_eq!(execution.eval(&code, &[Datum::Int4(1)]), ok(Datum::Bool(member == 1)));
        }
    }
}

#[test]
fn nested_lists_compile_to_code_of_polynomial_size() {
    let mut expr = boolean(Some(true));
    for _ in 0..30 {
        expr = in_list(expr, vec![boolean(Some(true)); 8], false);
    }
    // With a copy of the operand at every level, this would not terminate.
    assert_eq!(Execution::default().eval(&single_execution(&expr), &[]), ok(Datum::Bool(true)));
}

#[test]
fn volatile_calls_run_once_per_occurrence() {
    let execution = Execution::default();
    let or = Expr::Or((0..10).map(|_| op(next(), "=", int(0))).collect());
    assert_eq!(execution.eval(&single_execution(&or), &[]), ok(Datum::Bool(false)));
    assert_eq!(execution.host.draws.get(), 10);

    let body = op(Expr::Operand(int4()), "+", Expr::Operand(int4()));
    let once = Expr::Once { value: Box::new(next()), body: Box::new(body), ty: int4() };
    assert_eq!(execution.eval(&reusable(&once), &[]), ok(Datum::Int4(22)));
}

#[test]
fn large_calls_are_offloaded_only_if_the_row_source_asks() {
    #[derive(Clone, Copy)]
    struct OnCore;

    impl RowSource for OnCore {
        const OFFLOADS_LARGE_CALLS: bool = true;

        fn column(&self, _: usize) -> Result<Datum, SqlError> {
            Ok(Datum::Null)
        }
    }

    let text = Expr::Const(Datum::text("x".repeat(large::LARGE_BYTES + 1)), Type::plain(TypeId::TEXT));
    let (code, execution) = (reusable(&op(text.clone(), "=", text)), Execution::default());
    assert_eq!(execution.eval(&code, &[]), ok(Datum::Bool(true)));
    assert_eq!(execution.host.offloaded.get(), 0);
    assert_eq!(execution.eval_source(&code, OnCore), ok(Datum::Bool(true)));
    assert_eq!(execution.host.offloaded.get(), 1);
}

#[test]
fn subquery_results_come_from_the_frame() {
    let rows = SubqueryResult::Rows(vec![vec![Datum::Int4(1)], vec![Datum::Null]]);
    let subs = [SubqueryResult::Value(Datum::Int4(5)), SubqueryResult::Exists(false), rows].into_iter().collect();
    let execution = Execution { subs: Some(subs), ..Execution::default() };
    assert_eq!(execution.eval(&Code::SubValue(0), &[]), ok(Datum::Int4(5)));
    assert_eq!(execution.eval(&Code::SubExists { sub: 1, negated: true }, &[]), ok(Datum::Bool(true)));
    let test = Box::new(reusable(&op(column(0), "=", Expr::SubColumn(0, int4()))));
    let any = Code::SubTest { sub: 2, width: 1, operands: Box::new([]), test, all: false };
    assert_eq!(execution.eval(&any, &[Datum::Int4(1)]), ok(Datum::Bool(true)));
    assert_eq!(execution.eval(&any, &[Datum::Int4(2)]), ok(Datum::Null));
}

#[test]
fn missing_inputs_are_errors() {
    assert_eq!(eval(&Expr::Param(0, int4())), Err(SqlState::UNDEFINED_PARAMETER));
    assert_eq!(eval(&Expr::Operand(int4())), Err(SqlState::INTERNAL_ERROR));
    let window = compile(&Expr::Window(0, int4()), &mut OneRow { single_execution: false });
    assert_eq!(window.unwrap_err(), Unsupported("window functions"));
}

#[test]
fn a_tall_expression_fails_on_a_small_stack_and_has_its_value_on_a_large_one() {
    fn on_stack<T: Send>(bytes: usize, work: impl FnOnce() -> T + Send) -> T {
        std::thread::scope(|scope| {
            std::thread::Builder::new().stack_size(bytes).spawn_scoped(scope, work).unwrap().join().unwrap()
        })
    }
    on_stack(256 << 20, || {
        let code = reusable(&(0..50_000).fold(column(0), |sum, _| op(sum, "+", int(1))));
        let run = || Execution::default().eval(&code, &[Datum::Int4(7)]);
        assert_eq!(run(), ok(Datum::Int4(50_007)));
        assert_eq!(on_stack(1 << 20, run), Err(SqlState::STATEMENT_TOO_COMPLEX));
    });
}
