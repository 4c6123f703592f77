//! Checks that vectorized evaluation gives the same values and errors as the row evaluator.

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::kernel::Function;
use cairn_sql_types::numeric::Numeric;
use cairn_sql_types::{Datum, SqlError, Type, TypeId, functions, operators};
use datafusion::arrow::array::ArrayRef;

use super::operation::Operation;
use super::{Batch, Program};
use crate::context::Run;
use crate::eval::{INPUT, eval_once};
use crate::value::{Reader, Writer};

struct Rng(u64);

impl Rng {
    fn below_bound(&mut self, below: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % below
    }

    fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        among[self.below_bound(among.len())].clone()
    }
}

/// Returns boundary values and ordinary values of a type.
fn values(ty: TypeId) -> Vec<Datum> {
    let whole = [0, 1, -1, 7, 100];
    let numeric = |coefficient: i128, scale: u16| Datum::Numeric(Numeric::Finite { coefficient, scale });
    let mut all: Vec<Datum> = match ty {
        TypeId::INT2 => {
            whole.iter().map(|n| Datum::Int2(*n as i16)).chain([Datum::Int2(i16::MAX), Datum::Int2(i16::MIN)]).collect()
        }
        TypeId::INT4 => {
            whole.iter().map(|n| Datum::Int4(*n)).chain([Datum::Int4(i32::MAX), Datum::Int4(i32::MIN)]).collect()
        }
        TypeId::INT8 => whole
            .iter()
            .map(|n| Datum::Int8((*n).into()))
            .chain([Datum::Int8(i64::MAX), Datum::Int8(i64::MIN)])
            .collect(),
        TypeId::DATE => {
            whole.iter().map(|n| Datum::Date(*n)).chain([Datum::Date(i32::MAX), Datum::Date(i32::MIN)]).collect()
        }
        TypeId::TIME => whole.iter().map(|n| Datum::Time((*n).abs().into())).collect(),
        TypeId::TIMESTAMP => [0, 86_400_000_000, 5, i64::MAX, i64::MIN].map(Datum::Timestamp).into(),
        TypeId::TIMESTAMPTZ => [0, 86_400_000_000, 5, i64::MAX, i64::MIN].map(Datum::Timestamptz).into(),
        TypeId::OID => [0, 1, u32::MAX].map(Datum::Oid).into(),
        TypeId::NUMERIC => vec![
            numeric(0, 0),
            numeric(150, 2),
            numeric(15, 1),
            numeric(-1, 0),
            numeric(i64::MAX.into(), 3),
            numeric(10_i128.pow(37), 5),
            numeric(1, 200),
            Datum::Numeric(Numeric::NaN),
            Datum::Numeric(Numeric::Infinity),
            Datum::Numeric(Numeric::NegInfinity),
        ],
        _ => [
            "",
            "a",
            "a ",
            "ab",
            "b  ",
            "%",
            "a%",
            "_b",
            "é",
            "longer than twelve bytes",
            "longer%bytes",
            "%ong%byt%",
            "l%n_e%s",
            "a\\%",
        ]
        .map(Datum::text)
        .into(),
    };
    all.push(Datum::Null);
    all
}

/// Generates a column from all sample values, or from only a few, as is typical of tables.
fn column(rng: &mut Rng, ty: TypeId, rows: usize) -> Vec<Datum> {
    let mut pool = values(ty);
    if rng.below_bound(2) == 0 {
        pool = (0..=rng.below_bound(3)).map(|_| rng.pick(&pool)).collect();
    }
    (0..rows).map(|_| rng.pick(&pool)).collect()
}

/// Returns every kernel that has a vectorized implementation.
fn kernels() -> Vec<&'static Function> {
    let mut all: Vec<_> = operators::all()
        .map(|operator| operator.function)
        .filter(|function| Operation::of(function).is_some())
        .collect();
    // Sort for determinism, because the operator table is unordered.
    all.sort_by_key(|function| function.oid);
    all.retain(|function| !function.args.contains(&TypeId::ANYENUM));
    all
}

fn input(place: usize, ty: TypeId) -> Tree {
    Tree::Column(INPUT, place, Type::plain(ty))
}

/// Generates a call on columns, or on a constant and a column.
fn call(rng: &mut Rng, function: &'static Function, first: usize) -> Tree {
    let constant = rng.below_bound(4);
    let arg = |rng: &mut Rng, place: usize, ty: TypeId| match constant == place {
        true => Tree::Const(rng.pick(&values(ty)), Type::plain(ty)),
        false => input(first + place, ty),
    };
    let args = function.args.iter().enumerate().map(|(place, ty)| arg(rng, place, *ty)).collect();
    Tree::Call { function, args, ty: Type::plain(function.result) }
}

fn shown(value: &Datum) -> String {
    format!("{value:?}")
}

/// Asserts that vectorized and row-wise evaluation agree.
fn compare(tree: &Tree, types: &[TypeId], columns: &[Vec<Datum>], what: &str) {
    let run = Run::without_data(0);
    let rows = columns.first().map_or(0, Vec::len);
    let array = |(column, ty): (&Vec<Datum>, &TypeId)| -> ArrayRef {
        let mut writer = Writer::new(*ty, rows);
        column.iter().for_each(|value| writer.push(value).expect("a value of the column's type"));
        writer.finish()
    };
    let arrays: Vec<ArrayRef> = columns.iter().zip(types).map(array).collect();
    let context = run.eval();
    let by_rows = (0..rows).map(|row| {
        let values: Vec<Datum> = columns.iter().map(|column| column[row].clone()).collect();
        eval_once(tree, &context, &values)
    });
    let by_rows: Result<Vec<Datum>, SqlError> = by_rows.collect();
    let ty = tree.ty().id;
    let by_columns = Program::new(tree).values(&Batch { columns: &arrays, types, rows, run: &run }).map(|array| {
        let reader = Reader::new(&array, ty).expect("an array of the result's type");
        (0..rows).map(|row| reader.get(row).expect("a whole value")).collect::<Vec<Datum>>()
    });
    match (by_rows, by_columns) {
        (Ok(rows), Ok(columns)) => {
            let differ = rows.iter().zip(&columns).position(|(a, b)| shown(a) != shown(b));
            assert!(differ.is_none(), "{what}, row {differ:?}: {:?}", differ.map(|row| (&rows[row], &columns[row])));
        }
        (Err(rows), Err(columns)) => assert_eq!(rows.state(), columns.state(), "{what}"),
        (rows, columns) => panic!("{what}: {:?} by rows, {:?} by columns", rows.map(|_| ()), columns.map(|_| ())),
    }
}

#[test]
fn kernels_give_the_same_over_columns() {
    let mut rng = Rng(11);
    for function in kernels() {
        for round in 0..60 {
            let rows = [0, 1, 9, 70][round % 4];
            let tree = call(&mut rng, function, 0);
            let columns: Vec<_> = function.args.iter().map(|ty| column(&mut rng, *ty, rows)).collect();
            compare(&tree, function.args, &columns, &format!("{function:?}, round {round}, {tree:?}"));
        }
    }
}

#[test]
fn conditions_guard_later_operands() {
    let mut rng = Rng(5);
    let kernels = kernels();
    let conditions: Vec<_> = kernels.iter().copied().filter(|function| function.result == TypeId::BOOL).collect();
    for round in 0..3_000 {
        let mut types = Vec::new();
        let mut part = |rng: &mut Rng, among: &[&'static Function]| {
            let function = rng.pick(among);
            let first = types.len();
            types.extend(function.args);
            call(rng, function, first)
        };
        let (a, b, c) = (part(&mut rng, &conditions), part(&mut rng, &conditions), part(&mut rng, &kernels));
        let ty = c.ty();
        let tree = match round % 5 {
            0 => Tree::And(vec![a, b, Tree::Not(Box::new(Tree::IsNull { arg: Box::new(c), negated: false }))]),
            1 => Tree::Or(vec![a, Tree::And(vec![b, Tree::IsNull { arg: Box::new(c), negated: true }])]),
            2 => Tree::Case {
                branches: vec![(a, c.clone()), (b, Tree::Const(Datum::Null, ty))],
                otherwise: Box::new(c),
                ty,
            },
            3 => Tree::Case {
                branches: vec![(Tree::Or(vec![a, b]), c)],
                otherwise: Box::new(Tree::Const(Datum::Null, ty)),
                ty,
            },
            _ => Tree::Coalesce(vec![c.clone(), c], ty),
        };
        let columns: Vec<_> = types.iter().map(|ty| column(&mut rng, *ty, 40)).collect();
        compare(&tree, &types, &columns, &format!("round {round}, {tree:?}"));
    }
}

#[test]
fn rounded_quotients_equal_those_that_round_twice() {
    let mut rng = Rng(7);
    let (types, ty) = ([TypeId::NUMERIC; 2], Type::plain(TypeId::NUMERIC));
    let division = operators::exact("/", Some(ty.id), ty.id).expect("the operator exists").function;
    // round and trunc with and without a scale, ceil and floor.
    let roundings = [1707, 1708, 1709, 1710, 1711, 1712].map(|oid| functions::by_oid(oid).expect("it exists"));
    for round in 0..20_000 {
        let function = rng.pick(&roundings);
        let mut args =
            vec![call(&mut rng, division, 0), Tree::Const(Datum::Int4(round % 7 - 1), Type::plain(TypeId::INT4))];
        args.truncate(function.args.len());
        // Values next to powers of ten and their halves give quotients that are almost on a boundary.
        let mut near_powers = || {
            let (scale, digits) = (rng.below_bound(5) as u16, rng.below_bound(19) as u32);
            let value = |_| {
                let coefficient =
                    rng.pick(&[1, -1, 2, 5, -5, 3, 15]) * 10_i128.pow(digits) + rng.pick(&[0, 0, 1, -1, 7]);
                if rng.below_bound(9) == 0 {
                    Datum::Null
                } else {
                    Datum::Numeric(Numeric::Finite { coefficient, scale })
                }
            };
            (0..6).map(value).collect()
        };
        let columns = [near_powers(), near_powers()];
        let tree = Tree::Call { function, args, ty };
        compare(&tree, &types, &columns, &format!("round {round}, {tree:?}, {columns:?}"));
    }
}

#[test]
fn lists_of_constants_find_their_members() {
    let mut rng = Rng(3);
    for ty in [TypeId::INT4, TypeId::TEXT, TypeId::BPCHAR, TypeId::NUMERIC, TypeId::DATE] {
        let equal = operators::exact("=", Some(ty), ty).expect("it has an equality").function;
        for round in 0..100 {
            let list = (0..=rng.below_bound(9)).map(|_| Tree::Const(rng.pick(&values(ty)), Type::plain(ty))).collect();
            let tree = Tree::InList { arg: Box::new(input(0, ty)), list, equal, negated: round % 2 == 0 };
            compare(&tree, &[ty], &[column(&mut rng, ty, 30)], &format!("{ty:?}, round {round}, {tree:?}"));
        }
    }
}
