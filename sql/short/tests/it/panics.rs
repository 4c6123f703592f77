//! A panic in an operator fails only its statement.

use cairn_sql_short::{ExecContext, Flow, RowSink, RowView, Stop, plan};
use cairn_sql_testkit::{NoHost, World};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::Isolation;

struct Panics;

impl RowSink for Panics {
    fn row(&mut self, _: &RowView<'_>) -> Result<Flow, SqlError> {
        panic!("a deliberate panic");
    }
}

#[test]
fn a_panic_is_an_internal_error() {
    let (mut world, text) = (World::new(), "select n from generate_series(1, 3) n order by n desc");
    let bound = world.bind(text, &[]).unwrap();
    let plan = plan(&bound.statement, &world.catalog, world.options).unwrap();
    let mut txn = world.begin(Isolation::Serializable);
    let mut exec = ExecContext {
        shard: &mut world.shard,
        txn: &mut txn,
        catalog: &world.catalog,
        eval: &EvalContext { settings: &world.settings, host: &NoHost },
        params: &[],
        row_ids: &mut world.row_ids,
        scratch: &mut world.scratch,
        deferrals: &mut world.deferrals,
        replica: false,
        limits: world.limits,
    };
    let Err(Stop::Error(error)) = plan.execute(&mut exec, &mut Panics) else { panic!("no error") };
    assert_eq!(error.state(), SqlState::INTERNAL_ERROR);
    world.shard.abort(txn);
    assert_eq!(world.sql(text).unwrap().rows.len(), 3);
}
