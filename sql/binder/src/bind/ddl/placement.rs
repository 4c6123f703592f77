//! Table placement: IN TIER, DISTRIBUTED BY and ALTER TABLE SET TIER.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Distribution, Oid, Table};
use cairn_sql_catalog::sharding::{BucketMap, BucketPlacement, can_shard_by};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::key::is_indexable;
use cairn_sql_types::{SqlError, SqlState, TypeId};

use super::create_table::{bind_distribution, resolve_tier};
use super::default_storage::parse_default_storage;
use crate::bind::{Binder, error_at};
use crate::ddl::{CreateTable, Ddl, SetTier};
use crate::settings::RemoteTier;
use cairn_sql_parser::ast::Name;
use cairn_sql_parser::ast::ddl::{CreateTable as CreateTableSyntax, Distribution as DistributionSyntax};

/// Chooses the replica sets for the rows of a new table.
pub(super) fn place_table(
    binder: &mut Binder<'_>,
    syntax: &CreateTableSyntax,
    table: &mut CreateTable,
) -> Result<(), SqlError> {
    let is_wanted = table.tier.is_none() && (syntax.tier.is_some() || asks_for_shards(syntax.distribution.as_ref()));
    if let (Some((tier, is_open)), Distribution::By(key)) = (default_shards(binder), &table.distribution)
        && is_wanted
        && !table.exists
        && !table.schema.is_temporary_schema()
    {
        let types = Vec::from_iter(key.iter().map(|column| table.columns[*column].ty.id));
        let has_row_type =
            table.columns.iter().any(|own| binder.catalog.needs_relation(own.domain.unwrap_or(own.ty.id)));
        check_key_types(binder, &table.name, &types)?;
        table.tier = Some(RemoteTier::DEFAULT_SHARDS.to_owned());
        if is_open && !types.is_empty() && !has_row_type {
            table.tier = Some(tier.to_owned());
            (table.clusters, table.spread) = replica_sets_for(binder, tier, Some(&types[..]));
        }
        return Ok(());
    }
    choose_replica_sets(binder, syntax, table)?;
    if table.exists || table.spread.is_some() || !asks_for_shards(syntax.distribution.as_ref()) {
        return Ok(());
    }
    // The default distribution applies to all tables, so send no notice for those that it does not suit.
    let default = parse_default_storage(binder)?.and_then(|default| default.distribution);
    if table.schema.is_temporary_schema() {
        if default.is_none() {
            binder.notice(format!("DISTRIBUTED BY has no effect on temporary table \"{}\"", table.name));
        }
    } else if table.clusters.is_empty() || !matches!(default, Some(DistributionSyntax::ByPrimaryKey)) {
        notice_unsharded(binder, table.schema, &table.name, table.tier.as_deref(), syntax.distribution.as_ref());
    }
    Ok(())
}

/// Returns `None` unless the default tier is sharded, and otherwise the tier of its shards and whether they accept rows
/// yet.
fn default_shards(binder: &Binder<'_>) -> Option<(&'static str, bool)> {
    let is_open = |name: &str| {
        let tier = binder.settings.far_tiers.iter().find(|far| far.name == name)?;
        Some(tier.keeps_rows && !tier.clusters.is_empty())
    };
    Some(match is_open(RemoteTier::DEFAULT_SHARDS)? {
        false if is_open(RemoteTier::CORES) == Some(true) => (RemoteTier::CORES, true),
        is_open => (RemoteTier::DEFAULT_SHARDS, is_open),
    })
}

/// Places a partitioned table, or a partition, which follows its parent. `syntax` includes the default clauses.
pub(super) fn place_in_partition_tree(
    binder: &mut Binder<'_>,
    written: &CreateTableSyntax,
    syntax: &CreateTableSyntax,
    table: &mut CreateTable,
) -> Result<(), SqlError> {
    let has_clauses = written.distribution.is_some() || written.tier.is_some();
    let Some(parent) = table.partitioning.parent.as_ref().map(|(parent, _)| parent.clone()) else {
        // `pg_dump` sets no default for a partitioned table, so any other default may be that of the previous table.
        let uses_default = has_clauses || matches!(syntax.distribution, Some(DistributionSyntax::ByPrimaryKey));
        let syntax = if uses_default { syntax } else { written };
        table.tier.take_if(|_| !uses_default);
        table.distribution = bind_distribution(syntax, table)?;
        return place_table(binder, syntax, table);
    };
    if has_clauses {
        return Err(placed_partition(&table.name));
    }
    table.distribution = match parent.spread.is_some() || parent.distribution == Distribution::Globally {
        true => parent.distribution_by_name(|name| table.columns.iter().position(|own| *own.name == *name)),
        false => bind_distribution(written, table)?,
    };
    table.tier = parent.tier.as_deref().map(str::to_owned);
    (table.clusters, table.spread) = (parent.clusters.clone(), parent.spread.clone());
    Ok(())
}

fn placed_partition(name: &str) -> SqlError {
    let message = format!("cannot specify the tier or distribution of partition \"{name}\"");
    SqlError::new(SqlState::INVALID_TABLE_DEFINITION, message)
        .hint("Partitions follow the partitioned table. Use ALTER TABLE ... SET TIER on that table.")
}

/// Sends the NOTICE for a `DISTRIBUTED BY` clause that leaves all rows on one replica set.
fn notice_unsharded(
    binder: &mut Binder<'_>,
    schema: Oid,
    table: &str,
    tier: Option<&str>,
    written: Option<&DistributionSyntax>,
) {
    let key = match written {
        Some(DistributionSyntax::By(names)) => {
            format!("({})", names.iter().map(|name| quote_ident(&name.text)).collect::<Vec<_>>().join(", "))
        }
        _ => "PRIMARY KEY".to_owned(),
    };
    let name = match binder.catalog.schema_by_oid(schema).filter(|_| schema != Oid::PUBLIC) {
        Some(schema) => format!("{}.{}", quote_ident(&schema.name), quote_ident(table)),
        None => quote_ident(table),
    };
    let alter = |tier: &str| format!("ALTER TABLE {name} SET TIER {} DISTRIBUTED BY {key}", quote_ident(tier));
    let usable = binder.settings.far_tiers.iter().filter(|far| far.keeps_rows && !far.clusters.is_empty());
    let largest = usable.rev().max_by_key(|far| far.clusters.len());
    let remedy = match (tier.filter(|tier| is_remote_tier(binder, tier)), largest) {
        (Some(tier), _) => format!(
            "it has no primary key that can serve as the distribution key. Name the columns in DISTRIBUTED BY, \
             or add such a key and run {}",
            alter(tier)
        ),
        (None, Some(far)) => format!(
            "it is not in a sharded tier. To shard it, create it with IN TIER {}, or run {}",
            quote_ident(&far.name),
            alter(&far.name)
        ),
        (None, None) => format!(
            "the database has no sharded tier. To shard it, start the server with --shard-per-core (tier cores), \
             or create a tier with \"cairn tier hot\" and start instances with --tier hot; then run {}",
            alter("hot")
        ),
    };
    binder.notice(format!("DISTRIBUTED BY does not shard table \"{table}\": {remedy}"));
}

fn choose_replica_sets(
    binder: &Binder<'_>,
    syntax: &CreateTableSyntax,
    table: &mut CreateTable,
) -> Result<(), SqlError> {
    let Some(tier) = table.tier.as_deref().filter(|tier| is_remote_tier(binder, tier)) else { return Ok(()) };
    for column in &table.columns {
        check_remote_column_type(binder, &column.name, column.domain.unwrap_or(column.ty.id))?;
    }
    // A global table is stored on the primary replica set and replicated to the others.
    let Distribution::By(columns) = &table.distribution else { return Ok(()) };
    let types: Vec<TypeId> = columns.iter().map(|column| table.columns[*column].ty.id).collect();
    let is_spread = match syntax.distribution {
        Some(DistributionSyntax::ByPrimaryKey) => can_shard_by(columns, &table.uniques),
        Some(DistributionSyntax::By(_)) => true,
        Some(DistributionSyntax::Globally) | None => false,
    };
    if is_spread && !table.exists {
        check_key_types(binder, &table.name, &types)?;
    }
    (table.clusters, table.spread) = replica_sets_for(binder, tier, is_spread.then_some(&types));
    Ok(())
}

/// Raises 0A000 for a distribution key that has no key encoding, from which its bucket is computed.
fn check_key_types(binder: &Binder<'_>, table: &str, types: &[TypeId]) -> Result<(), SqlError> {
    let is_composite = |ty: TypeId| ty.is_record() && ty.is_user_defined();
    let has_encoding = |ty: TypeId| {
        is_indexable(ty)
            || is_composite(ty)
                && cairn_sql_catalog::nested_types(binder.catalog, [ty])
                    .all(|own| is_indexable(own) || is_composite(own))
    };
    let Some(ty) = types.iter().find(|ty| !has_encoding(**ty)) else { return Ok(()) };
    Err(SqlError::unsupported(format!("distributing table \"{table}\" by a column of type {}", ty.sql_name()))
        .hint("Choose columns whose types can have a B-tree index."))
}

/// Returns whether a table is on one replica set of its tier only because it has no primary key yet. Dumps add
/// primary keys last.
pub(super) fn is_sharded_once_keyed(binder: &Binder<'_>, table: &Table) -> Result<bool, SqlError> {
    let by_key = |default: CreateTableSyntax| matches!(default.distribution, Some(DistributionSyntax::ByPrimaryKey));
    let is_whole = !table.clusters.is_empty() && table.spread.is_none() && table.partition_of().is_none();
    Ok(is_whole && parse_default_storage(binder)?.is_some_and(by_key))
}

/// Raises 0A000 for a column whose type depends on a relation, which a remote replica set does not have.
fn check_remote_column_type(binder: &Binder<'_>, column: &str, ty: TypeId) -> Result<(), SqlError> {
    match binder.catalog.needs_relation(ty) {
        true => {
            Err(SqlError::unsupported(format!("using a table's row type for column \"{column}\" in a remote tier")))
        }
        false => Ok(()),
    }
}

pub(super) fn set_tier(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    tier: &Name,
    distribution: Option<&DistributionSyntax>,
) -> Result<Ddl, SqlError> {
    if table.is_temporary() {
        return Err(SqlError::unsupported("SET TIER of a temporary table"));
    }
    if table.partition_of().is_some() {
        return Err(placed_partition(&table.name));
    }
    let is_default =
        tier.text.is_empty() || [&*binder.settings.tier, RemoteTier::DEFAULT_SHARDS].contains(&&*tier.text);
    let shards = default_shards(binder)
        .filter(|_| is_default && asks_for_shards(distribution) || &*tier.text == RemoteTier::DEFAULT_SHARDS);
    let is_open = shards.map(|(_, is_open)| is_open);
    let known = match shards {
        Some((tier, _)) => tier.to_owned(),
        None if is_default && *tier.text != *binder.settings.tier => binder.settings.tier.clone(),
        None => resolve_tier(binder, tier)?,
    };
    for (_, column) in table.live_columns().filter(|_| is_remote_tier(binder, &known)) {
        check_remote_column_type(binder, &column.name, column.declared().id)?;
    }
    let spread = match distribution {
        None => table.spread.is_some().then(|| table.distribution.clone()),
        Some(DistributionSyntax::Globally) => None,
        Some(DistributionSyntax::ByPrimaryKey) => {
            let key = table.primary_key();
            can_shard_by(key, table.indexes.iter().map(|index| &**index)).then(|| Distribution::By(key.to_vec()))
        }
        Some(DistributionSyntax::By(names)) => Some(Distribution::By(distributed_by(table, names)?)),
    };
    let types = match &spread {
        Some(Distribution::By(columns)) => {
            Some(columns.iter().map(|column| table.columns[*column].ty.id).collect::<Vec<_>>())
        }
        _ => None,
    };
    if let Some(types) = types.as_ref().filter(|_| is_remote_tier(binder, &known)) {
        check_key_types(binder, &table.name, types)?;
    }
    let (clusters, shares) = match distribution {
        Some(DistributionSyntax::Globally) => (Vec::new(), None),
        _ if is_open == Some(false) => (Vec::new(), None),
        _ => replica_sets_for(binder, &known, types.as_deref()),
    };
    if shares.is_none() && is_open != Some(false) && asks_for_shards(distribution) {
        notice_unsharded(binder, table.schema, &table.name, Some(&known), distribution);
    }
    let distribution = match distribution {
        Some(DistributionSyntax::Globally) => Distribution::Globally,
        _ => spread.unwrap_or_else(|| table.distribution.clone()),
    };
    Ok(Ddl::SetTier(SetTier { table: table.clone(), tier: known, clusters, distribution, spread: shares }))
}

/// Returns whether the tier consists of remote replica sets.
pub(super) fn is_remote_tier(binder: &Binder<'_>, tier: &str) -> bool {
    binder.settings.far_tiers.iter().any(|far| far.name == tier)
}

/// Returns the replica sets that store a table's rows and, for a sharded table, the bucket map. An empty list means
/// the primary replica set. `spread_by` has the types of the distribution key.
fn replica_sets_for(
    binder: &Binder<'_>,
    tier: &str,
    spread_by: Option<&[TypeId]>,
) -> (Vec<Arc<str>>, Option<BucketPlacement>) {
    let Some(RemoteTier { clusters, .. }) = binder.settings.far_tiers.iter().find(|far| far.name == tier) else {
        return (Vec::new(), None);
    };
    let Some(types) = spread_by else {
        let one = clusters.iter().find(|(_, weight)| *weight > 0).or(clusters.first());
        return (one.map(|(cluster, _)| cluster.clone()).into_iter().collect(), None);
    };
    // Reuse the bucket map of the tier's other tables. Rows with equal keys are then colocated, so joins and
    // foreign keys stay within one replica set.
    let others = || binder.catalog.tables().filter(|table| table.tier.as_deref() == Some(tier));
    let is_alike = |table: &&Arc<Table>| match &table.distribution {
        Distribution::By(columns) => {
            columns.iter().map(|column| table.columns[*column].ty.id).eq(types.iter().copied())
        }
        Distribution::Globally => false,
    };
    if let Some(other) = others().filter(|table| table.spread.is_some()).find(is_alike) {
        return (other.clusters.clone(), other.spread.clone());
    }
    if let Some((other, spread)) = others().find_map(|table| Some((table, table.spread.as_ref()?))) {
        let shares = spread.moving.as_ref().map_or(&spread.shares, |moving| &moving.shares);
        return (other.clusters.clone(), Some(BucketPlacement::at_rest(shares.clone())));
    }
    let has_weight = clusters.iter().any(|(_, weight)| *weight > 0);
    let used: Vec<&(Arc<str>, u32)> = clusters.iter().filter(|(_, weight)| *weight > 0 || !has_weight).collect();
    let weights: Vec<u32> = used.iter().map(|(_, weight)| *weight).collect();
    (
        used.iter().map(|(cluster, _)| cluster.clone()).collect(),
        Some(BucketPlacement::at_rest(BucketMap::new(&weights))),
    )
}

fn asks_for_shards(written: Option<&DistributionSyntax>) -> bool {
    matches!(written, Some(DistributionSyntax::By(_) | DistributionSyntax::ByPrimaryKey))
}

fn distributed_by(table: &Table, names: &[Name]) -> Result<Vec<usize>, SqlError> {
    let mut columns = Vec::with_capacity(names.len());
    for name in names {
        let found = table.live_columns().find(|(_, column)| *column.name == *name.text);
        let (column, _) = found.ok_or_else(|| {
            let message = format!("column \"{}\" in DISTRIBUTED BY does not exist", name.text);
            error_at(SqlState::UNDEFINED_COLUMN, message, name.pos)
        })?;
        if columns.contains(&column) {
            let message = format!("column \"{}\" appears twice in DISTRIBUTED BY", name.text);
            return Err(error_at(SqlState::DUPLICATE_COLUMN, message, name.pos));
        }
        columns.push(column);
    }
    Ok(columns)
}
