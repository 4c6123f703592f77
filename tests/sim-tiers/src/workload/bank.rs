//! Transfers between accounts on any replica sets. The sum of all balances is constant.

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;

use super::{PLACES, Workload, add_unpreparable_work, begin, begin_to_read, has, numbers, think, travel, wrap_query};
use crate::check::are_found;
use crate::client::Rows;
use crate::time::MILLI;
use crate::txn::{CommitStatus, TxnContext};
use crate::world::World;

/// Accounts in each table.
const ACCOUNTS: u64 = 6;
const EACH: i64 = 100;

pub(super) async fn prepare(mut txn: TxnContext<'_>) -> Option<()> {
    let key = if txn.world.swarm.has_keys { "primary key" } else { "not null" };
    for (name, place) in PLACES {
        txn.ask(&format!("create table bank_{name} (id int {key}, balance int not null) {place}")).await?;
        let rows: Vec<String> = (1..=ACCOUNTS).map(|id| format!("({id}, {EACH})")).collect();
        txn.ask(&format!("insert into bank_{name} values {}", rows.join(", "))).await?;
    }
    let sums = PLACES.map(|(name, _)| format!("total := total + (select sum(balance) from bank_{name});")).concat();
    let total = format!("declare total bigint := 0; begin {sums} return total; end");
    txn.ask(&format!("create function total() returns bigint stable language plpgsql as '{total}'")).await.map(drop)
}

pub(super) async fn step(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    if rng.percent(30) {
        return look(txn, rng).await;
    }
    let amount = rng.between(1, 20) as i64;
    let mut account = || (rng.choose(&PLACES).0, rng.between(1, ACCOUNTS));
    let (from, to) = (account(), account());
    if from != to && rng.percent(15) {
        return txn.commit(&single_statement_transfer(from, to, amount)).await.map(drop);
    }
    if rng.percent(10) {
        let add = |(table, id): Account, amount| {
            format!("update bank_{table} set balance = balance + {amount} where id = {id};")
        };
        return txn.commit(&format!("do 'begin {} {} end'", add(from, -amount), add(to, amount))).await.map(drop);
    }
    txn.ask(&begin(rng)).await?;
    add_unpreparable_work(&mut txn, rng).await?;
    add(&mut txn, from, -amount, rng).await?;
    think(txn.world, rng).await;
    add(&mut txn, to, amount, rng).await?;
    txn.commit("commit").await.map(drop)
}

/// A table's placement and a row id.
type Account = (&'static str, u64);

/// Builds a transfer as a single statement.
fn single_statement_transfer((table, from): Account, (other, to): Account, amount: i64) -> String {
    match table == other {
        true => format!(
            "update bank_{table} set balance = balance + case id when {to} then {amount} else -{amount} end where id in ({from}, {to})"
        ),
        false => format!(
            "with taken as (update bank_{table} set balance = balance - {amount} where id = {from}) \
             update bank_{other} set balance = balance + {amount} where id = {to}"
        ),
    }
}

/// Changes a balance. Usually this is a plain remote UPDATE, and sometimes a statement for which the coordinator must
/// first find the row.
async fn add(txn: &mut TxnContext<'_>, (table, id): Account, amount: i64, rng: &mut SimRng) -> Option<()> {
    let joined = format!("bank_{} b", rng.choose(&PLACES).0);
    let change = match rng.between(1, 30) {
        1 => format!(
            "update bank_{table} a set balance = a.balance + {amount} from {joined} where a.id = b.id and b.id = {id}"
        ),
        2 => format!(
            "merge into bank_{table} a using (values ({id}, {amount})) v (id, amount) on a.id = v.id \
             when matched then update set balance = balance + amount"
        ),
        3 => {
            let lock = format!(
                "select a.balance from bank_{table} a join {joined} using (id) where id = {id} for update of a"
            );
            let balance = numbers(&txn.ask(&lock).await?, 0).iter().sum::<i64>();
            format!("update bank_{table} set balance = {} where id = {id}", balance + amount)
        }
        4 if txn.world.swarm.has_keys => format!(
            "insert into bank_{table} as a values ({id}, 0) on conflict (id) do update set balance = a.balance + {amount}"
        ),
        _ => format!("update bank_{table} set balance = balance + {amount} where id = {id}"),
    };
    txn.ask(&change).await.map(drop)
}

async fn look(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    if rng.percent(15) {
        return look_by_function(txn, rng).await;
    }
    let selects = PLACES.map(|(name, _)| format!("select balance from bank_{name}"));
    let mut rows = Rows::new();
    let outcome = if rng.percent(30) {
        let in_a_row = format!("set transaction isolation level repeatable read; {}", selects.join("; "));
        let (outcome, all) = txn.commit(&if rng.percent(25) { in_a_row } else { selects.join(" union all ") }).await?;
        rows.extend(all);
        outcome
    } else {
        txn.ask(&begin_to_read(rng)).await?;
        if rng.percent(20) {
            txn.ask(rng.choose(&["lock table bank_home in access share mode", "explain table bank_home"])).await?;
            think(txn.world, rng).await;
        }
        for select in &selects {
            rows.extend(find(&mut txn, &wrap_query(select, rng), ACCOUNTS).await?);
            think(txn.world, rng).await;
        }
        txn.commit("commit").await?.0
    };
    if outcome == CommitStatus::Committed {
        count(txn.world, &rows);
    }
    Some(())
}

async fn look_by_function(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let (outcome, rows) = match rng.percent(50) {
        true => {
            txn.ask(&begin_to_read(rng)).await?;
            let rows = txn.ask("select total()").await?;
            (txn.commit("commit").await?.0, rows)
        }
        false => txn.commit("select total()").await?,
    };
    if outcome == CommitStatus::Committed && numbers(&rows, 0) != [ACCOUNTS as i64 * PLACES.len() as i64 * EACH] {
        txn.world.violate("bank", format!("the total is {rows:?}"));
    }
    Some(())
}

/// Reads one table, waits long enough for rows to move, and reads the others in the same snapshot. If the run migrates
/// tables, it may migrate one in between.
pub(super) async fn audit_slowly(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let mut tables = PLACES.map(|(name, _)| format!("bank_{name}"));
    tables.rotate_left(rng.place(PLACES.len()));
    txn.ask(&begin_to_read(rng)).await?;
    let mut rows = find(&mut txn, &format!("select balance from {}", tables[0]), ACCOUNTS).await?;
    match has(txn.world, Workload::Travel) && rng.percent(60) {
        true => travel::migrate_in_other_session(txn.world, &tables[1 + rng.place(tables.len() - 1)], rng).await,
        false => txn.world.time.sleep(rng.between(1, 1_000) * MILLI).await,
    }
    for table in &tables[1..] {
        let select = format!("select balance from {table}");
        if !table.ends_with("hot") {
            rows.extend(find(&mut txn, &wrap_query(&select, rng), ACCOUNTS).await?);
            continue;
        }
        // A key lookup is routed only to the replica set that currently owns the row.
        for id in 1..=ACCOUNTS {
            rows.extend(find(&mut txn, &format!("{select} where id = {id}"), 1).await?);
        }
    }
    if txn.commit("commit").await?.0 == CommitStatus::Committed {
        count(txn.world, &rows);
    }
    Some(())
}

/// Reads all accounts in one snapshot of the followers, by scans and by keys.
pub(super) async fn audit_follower(mut txn: TxnContext<'_>, rng: &mut SimRng) -> Option<()> {
    let selects = PLACES.map(|(name, _)| format!("select balance from bank_{name}"));
    if rng.percent(40) {
        count(txn.world, &txn.ask(&selects.join(" union all ")).await?);
        return Some(());
    }
    txn.ask("begin isolation level repeatable read read only").await?;
    let (mut rows, uses_keys) = (Rows::new(), rng.percent(30));
    for select in &selects {
        if uses_keys && select.ends_with("hot") {
            for id in 1..=ACCOUNTS {
                rows.extend(find(&mut txn, &format!("{select} where id = {id}"), 1).await?);
            }
        } else {
            rows.extend(find(&mut txn, select, ACCOUNTS).await?);
        }
        think(txn.world, rng).await;
    }
    count(txn.world, &rows);
    txn.ask("rollback").await.map(drop)
}

/// Reads accounts and checks that none is missing, even in a transaction that will abort.
async fn find(txn: &mut TxnContext<'_>, select: &str, accounts: u64) -> Option<Rows> {
    let rows = txn.ask(select).await?;
    if rows.len() as u64 != accounts {
        txn.world.violate("bank", format!("{select}: {} of {accounts} accounts", rows.len()));
    }
    Some(rows)
}

fn count(world: &World, rows: &Rows) {
    let (count, sum) = (rows.len() as u64, numbers(rows, 0).iter().sum::<i64>());
    let accounts = ACCOUNTS * PLACES.len() as u64;
    if (count, sum) != (accounts, accounts as i64 * EACH) {
        world.violate("bank", format!("{count} accounts have {sum}"));
    }
}

pub(super) async fn check(mut txn: TxnContext<'_>) -> Option<()> {
    let mut rows = Rows::new();
    for (name, _) in PLACES {
        rows.extend(txn.ask(&format!("select balance from bank_{name}")).await?);
    }
    count(txn.world, &rows);
    are_found(&mut txn, "bank").await
}
