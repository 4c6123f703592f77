//! Checks that the columnar and piecewise forms of a window call agree with its evaluation on datums.

use cairn_sql_binder::tree::{Expr, Frame, FrameBound, FrameExclusion, FrameUnits, WindowCall, WindowFunction};
use cairn_sql_eval::window::WindowFrame;
use cairn_sql_types::{Type, aggregates};
use datafusion::arrow::array::Int64Array;

use super::*;
use crate::transform::Pieces;

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB) % end
    }

    fn one_of<T: Clone>(&mut self, of: &[T]) -> T {
        of[self.below(of.len() as u64) as usize].clone()
    }
}

const COLUMNS: u64 = 4;

fn key(random: &mut Random) -> Order {
    let place = random.below(COLUMNS) as usize;
    let (descending, nulls_first) = random.one_of(&[(false, false), (true, true), (false, true)]);
    Order { place, ty: TypeId::INT8, descending, nulls_first }
}

fn aggregate(name: &str) -> &'static cairn_sql_types::kernel::Aggregate {
    aggregates::all().find(|one| one.name == name && one.args == [TypeId::INT8]).unwrap()
}

fn frame(random: &mut Random) -> WindowFrame {
    let (offset, ty) = (Datum::Int8(1), Type::plain(TypeId::INT8));
    let preceding = FrameBound::Preceding(Expr::Const(offset.clone(), ty));
    let start = random.one_of(&[FrameBound::UnboundedPreceding, FrameBound::UnboundedPreceding, preceding.clone()]);
    let end =
        random.one_of(&[FrameBound::CurrentRow, FrameBound::CurrentRow, FrameBound::UnboundedFollowing, preceding]);
    let units = random.one_of(&[FrameUnits::Rows, FrameUnits::Groups]);
    let call = WindowCall {
        function: WindowFunction::Aggregate(aggregate("sum")),
        args: Vec::new(),
        filter: None,
        partition_by: Vec::new(),
        order_by: Vec::new(),
        frame: Frame { units, start, end, exclude: FrameExclusion::Nothing },
        ty,
    };
    WindowFrame::new(&call, Some(&offset), Some(&offset)).unwrap()
}

fn call(random: &mut Random, partition: &[Order], order: &[Order]) -> Call {
    let function = random.one_of(&[
        Function::RowNumber,
        Function::Rank,
        Function::DenseRank,
        Function::Aggregate(aggregate("sum")),
        Function::Aggregate(aggregate("avg")),
        Function::Aggregate(aggregate("max")),
        Function::Lag,
        Function::LastValue,
        Function::CumeDist,
    ]);
    let window = Window { function, types: vec![TypeId::INT8], frame: frame(random) };
    let mut call = Call { window, args: vec![0], filter: None, partition: partition.to_vec(), order: order.to_vec() };
    if random.below(4) == 0 {
        call.partition.push(key(random));
    }
    if random.below(4) == 0 {
        call.order = vec![key(random)];
    }
    call
}

/// Appends the text of each call's results to `shown`.
fn show(windows: &Windows, outputs: &[Output], rows: usize, shown: &mut [Vec<String>]) {
    for ((call, output), shown) in windows.calls.iter().zip(&outputs[COLUMNS as usize..]).zip(shown) {
        let ty = match call.window.function {
            Function::Aggregate(aggregate) => aggregate.result,
            Function::CumeDist => TypeId::FLOAT8,
            _ => TypeId::INT8,
        };
        let array = output.array(ty, 0, rows).unwrap();
        let reader = Reader::new(&array, ty).unwrap();
        shown.extend((0..rows).map(|row| format!("{:?}", reader.get(row).unwrap())));
    }
}

fn check(seed: u64) {
    let random = &mut Random(seed);
    let partition: Vec<_> =
        (0..random.below(3)).map(|_| Order { descending: false, nulls_first: false, ..key(random) }).collect();
    let order: Vec<_> = (0..random.below(3)).map(|_| key(random)).collect();
    let calls: Vec<Call> = (0..=random.below(3)).map(|_| call(random, &partition, &order)).collect();
    let windows = Arc::new(Windows { calls, run: Arc::new(Run::without_data(0)), sorted: true });
    let rows = random.below(60) as usize + 1;
    let mut column = || -> ArrayRef {
        Arc::new((0..rows).map(|_| Some(random.below(5) as i64).filter(|value| *value > 0)).collect::<Int64Array>())
    };
    let columns: Vec<ArrayRef> = (0..COLUMNS).map(|_| column()).collect();
    let [mut by_columns, mut by_rows, mut in_pieces] = [(); 3].map(|()| vec![Vec::new(); windows.calls.len()]);

    let outputs = windows.apply(&columns, rows, None).unwrap();
    show(&windows, &outputs, rows, &mut by_columns);
    let mut carried: Vec<_> = windows.calls.iter().map(|_| Carried::default()).collect();
    show(&windows, &windows.apply(&columns, rows, Some(carried.as_mut_slice())).unwrap(), rows, &mut by_rows);
    assert_eq!(by_columns, by_rows, "seed {seed}");

    let sorted: Vec<_> = outputs[..columns.len()].iter().map(|one| one.array(TypeId::INT8, 0, rows).unwrap()).collect();
    let part = |from: usize, to: usize| sorted.iter().map(|column| column.slice(from, to - from)).collect::<Vec<_>>();
    let mut pieces = InPieces::new(windows.clone());
    let (mut begun, mut read) = (0, 0);
    while read < rows {
        let end = rows.min(read + 1 + random.below(8) as usize);
        if let Some(boundary) = pieces.last_boundary(&part(read, end), end - read).unwrap() {
            let len = read + boundary - begun;
            show(&windows, &pieces.apply(&part(begun, begun + len), len).unwrap(), len, &mut in_pieces);
            begun += len;
        }
        read = end;
    }
    show(&windows, &pieces.apply(&part(begun, rows), rows - begun).unwrap(), rows - begun, &mut in_pieces);
    assert_eq!(in_pieces, by_rows, "seed {seed}");
}

#[test]
fn all_forms_of_evaluation_agree() {
    (0..3_000).for_each(check);
}
