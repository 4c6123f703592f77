//! `SELECT`. The reader fetches rows in order and in batches, and passes them to the page, which filters, groups and
//! encodes them. Each page is read at one snapshot.

mod page;
mod position;
mod projection;
mod pushdown;
mod reader;

use std::rc::Rc;
use std::sync::{Arc, LazyLock};

use cairn_cql_protocol::ast::{self, Expr, Operator};
use cairn_cql_protocol::request::Paging;
use cairn_cql_protocol::response::{Metadata, Response};
use cairn_sql_access::{Mode, Session, Statement};

use page::{Flow, Page};
use projection::Projection;
use reader::Reader;

use crate::budget::Budget;
use crate::expr::aggregate::Aggregate;
use crate::expr::{Binder, Scope, Term, label};
use crate::restrictions::{Predicate, Restrictions, Subject};
use crate::schema::{Kind, Origin, Table};
use crate::sql::transact;
use crate::storage::row::Cell;
use crate::{Result, Type, Value, invalid};

const SELECTORS_MAX: usize = 2000;

pub(crate) struct Select {
    pub(crate) table: Rc<Table>,
    pub(crate) restrictions: Restrictions,
    pub(crate) result: Metadata,
    projection: Arc<Projection>,
    aggregates: Vec<Aggregate>,
    aggregate_operands: Arc<[Term]>,
    /// The number of leading key columns that identify a group, if rows are grouped.
    group_len: Option<usize>,
    is_distinct: bool,
    /// Whether rows are read against the stored order.
    is_backward: bool,
    /// Whether `ORDER BY` interleaves the rows of several partitions.
    is_merged: bool,
    limit: Option<Term>,
    partition_limit: Option<Term>,
}

impl Select {
    pub(crate) fn bind(binder: &mut Binder<'_>, table: &Rc<Table>, select: &ast::Select) -> Result<Self> {
        binder.aggregates = Some(Vec::new());
        let (selectors, columns) = bind_selectors(binder, &select.selectors)?;
        let (aggregates, operands): (Vec<Aggregate>, Vec<Term>) =
            binder.aggregates.take().into_iter().flatten().unzip();
        let omitted_key = (0..table.partition_len).find(|at| !binder.used_columns.contains(at));
        let restrictions = Restrictions::bind(binder, &select.relations)?;
        if select.is_distinct {
            let mut used = binder.used_columns.iter().copied().chain(restrictions.all().map(|own| own.columns.start));
            if let Some(at) = used.find(|at| is_per_row(table, *at)) {
                let name = &table.columns[at].name;
                invalid!("SELECT DISTINCT queries must only use partition key columns and static columns (not {name})");
            } else if let Some(at) = omitted_key.filter(|_| restrictions.prefix_len == 0) {
                let name = &table.columns[at].name;
                invalid!("SELECT DISTINCT queries must request all the partition key columns (missing {name})");
            }
        }
        if !select.allows_filtering && table.origin != Origin::System {
            check_without_filtering(table, &restrictions)?;
        }
        let group_len = match key_prefix(table, &restrictions, 0, select.group_by.iter(), "GROUP BY")? {
            0 => (!aggregates.is_empty()).then_some(0),
            length if length < table.partition_len => {
                invalid!("Group by is not supported on only a part of the partition key")
            }
            length => Some(length),
        };
        let has_several_partitions =
            restrictions.prefix.iter().take(table.partition_len).any(|own| own.operator == Operator::In);
        let mut limit = |expr: &Option<Expr>, name: &str| {
            expr.as_ref().map(|expr| binder.value(expr, &Type::Int, name)).transpose()
        };
        Ok(Self {
            table: table.clone(),
            projection: Arc::new(Projection { selectors, json: select.is_json.then(|| columns.clone()) }),
            result: table.metadata(if select.is_json { vec![("[json]".to_owned(), Type::Text)] } else { columns }),
            is_distinct: select.is_distinct,
            is_backward: table.is_descending != is_reversed(table, &restrictions, &select.order_by)?,
            is_merged: has_several_partitions && !select.order_by.is_empty(),
            limit: limit(&select.limit, "[limit]")?,
            partition_limit: limit(&select.partition_limit, "[per_partition_limit]")?,
            restrictions,
            aggregates,
            aggregate_operands: operands.into(),
            group_len,
        })
    }

    /// Returns whether the result is the same for every order of the partitions.
    fn ignores_order(&self) -> bool {
        self.group_len == Some(0) && self.projection.selectors.iter().all(|term| matches!(term, Term::Aggregate(_)))
    }

    pub(crate) async fn execute(
        &self,
        session: &mut Session,
        scope: Scope<'_>,
        paging: Paging<'_>,
        budget: &Budget<'_>,
    ) -> Result<Response> {
        // Most reads need one statement. A transaction block would cost more.
        if let Some(response) = Reader::new(session, Page::new(self, scope, paging, budget)?, 1)?.read().await? {
            return Ok(response);
        }
        let partition = self.restrictions.prefix.get(..self.table.partition_len);
        let has_one_partition = partition.is_some_and(|own| own.iter().all(|part| part.operator == Operator::Equal));
        match Box::pin(self.read_in_block(session, scope, paging, budget, has_one_partition)).await {
            // SQL may have distributed the table or its static cells by another key.
            Err(error) if error.state() == "25000" => {
                Box::pin(self.read_in_block(session, scope, paging, budget, false)).await
            }
            result => result,
        }
    }

    async fn read_in_block(
        &self,
        session: &mut Session,
        scope: Scope<'_>,
        paging: Paging<'_>,
        budget: &Budget<'_>,
        is_on_one_shard: bool,
    ) -> Result<Response> {
        static SINGLE_SHARD: LazyLock<Statement> =
            LazyLock::new(|| Statement::new("SET LOCAL cairn.single_shard = on", &[]));
        let read = async |session: &mut Session| -> Result<Response> {
            // Otherwise the block would ask every replica set for its clock.
            if is_on_one_shard && !session.pipelines_commits() {
                session.queue(&SINGLE_SHARD, &[]).await?;
            }
            let response = Reader::new(session, Page::new(self, scope, paging, budget)?, usize::MAX)?.read().await?;
            Ok(response.expect("the number of statements is not limited"))
        };
        transact(session, Mode::ReadOnly, read).await
    }

    /// Answers from the rows of a system table, in one page.
    pub(crate) async fn execute_on(
        &self,
        mut rows: Vec<Vec<Value>>,
        scope: Scope<'_>,
        budget: &Budget<'_>,
    ) -> Result<Response> {
        let mut page = Page::new(self, scope, Paging::default(), budget)?;
        rows.sort();
        if self.is_backward {
            rows.reverse();
        }
        for row in rows {
            let key = self.table.rows.encode_key(0, &row)?;
            if page.push(row.into_iter().map(Cell::from).collect(), &key).await? == Flow::Stop {
                break;
            }
        }
        page.finish().await
    }
}

/// The terms of a selection, and their names and types.
type Selection = (Vec<Term>, Vec<(String, Type)>);

fn bind_selectors(binder: &mut Binder<'_>, selectors: &[(Expr, Option<String>)]) -> Result<Selection> {
    if selectors.len() > SELECTORS_MAX {
        invalid!("SELECT has more than {SELECTORS_MAX} columns");
    } else if selectors.is_empty() {
        let columns = &binder.table.columns;
        binder.used_columns.extend(0..columns.len());
        return Ok(columns
            .iter()
            .enumerate()
            .map(|(at, own)| (Term::Column(at), (own.name.clone(), own.ty.clone())))
            .collect());
    }
    let bound = selectors.iter().map(|(expr, alias)| {
        binder.selector(expr).map(|(term, ty)| (term, (alias.clone().unwrap_or_else(|| label(expr)), ty)))
    });
    bound.collect()
}

fn is_per_row(table: &Table, column: usize) -> bool {
    matches!(table.columns[column].kind, Kind::Clustering | Kind::Regular)
}

/// Refuses a query that would discard rows, apart from those outside a token range or an index lookup.
fn check_without_filtering(table: &Table, restrictions: &Restrictions) -> Result<()> {
    let filters: Vec<_> = restrictions.filters.iter().filter(|own| own.subject != Subject::Token).collect();
    match filters[..] {
        [] => Ok(()),
        [only] if is_indexed(table, only) => Ok(()),
        _ => invalid!(
            "Cannot execute this query as it might involve data filtering and thus may have unpredictable performance. \
             To execute it anyway, use ALLOW FILTERING"
        ),
    }
}

fn is_indexed(table: &Table, predicate: &Predicate) -> bool {
    let part = match (predicate.subject, predicate.operator) {
        (Subject::Column, Operator::Equal) => "full",
        (Subject::Column, Operator::Contains) => "values",
        (Subject::Column, Operator::ContainsKey) => "keys",
        (Subject::Part, Operator::Equal) => "entries",
        _ => return false,
    };
    let column = &table.columns[predicate.columns.start].name;
    table
        .definition
        .indexes
        .iter()
        .any(|index| index.column == *column && index.part.as_deref().unwrap_or("full") == part)
}

/// Checks that `names` are consecutive key columns from `next`, apart from those that `=` fixes. Returns their end.
fn key_prefix<'a>(
    table: &Table,
    restrictions: &Restrictions,
    mut next: usize,
    names: impl Iterator<Item = &'a String>,
    clause: &str,
) -> Result<usize> {
    let is_fixed = |at: usize| {
        let mut whole = restrictions.all().filter(|own| matches!(own.subject, Subject::Column | Subject::Tuple));
        whole.any(|own| own.has_one_value() && own.columns.contains(&at))
    };
    for name in names {
        let at = table.position(name)?;
        if !(next..table.key_len).contains(&at) || !(next..at).all(is_fixed) {
            invalid!("{clause} only supports key columns in their declared order in the PRIMARY KEY, got {name}");
        }
        next = at + 1;
    }
    Ok(next)
}

/// Returns whether `ORDER BY` reverses the clustering order.
fn is_reversed(table: &Table, restrictions: &Restrictions, order: &[(String, bool)]) -> Result<bool> {
    key_prefix(table, restrictions, table.partition_len, order.iter().map(|own| &own.0), "ORDER BY")?;
    let mut reversed = None;
    for (name, is_descending) in order {
        let differs = table.columns[table.position(name)?].is_descending != *is_descending;
        if restrictions.prefix_len == 0 {
            invalid!("ORDER BY is only supported when the partition key is restricted by an EQ or an IN.");
        } else if *reversed.get_or_insert(differs) != differs {
            invalid!("Unsupported order by relation: use the clustering order or its exact reverse");
        }
    }
    Ok(reversed == Some(true))
}
