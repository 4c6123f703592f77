//! Runs one request in a session.

use std::rc::Rc;

use cairn_cql_protocol::ast::{BatchKind, Command};
use cairn_cql_protocol::request::{Call, Request, Source};
use cairn_cql_protocol::response::Response;
use cairn_sql_access::Session;
use cairn_sql_types::memory_quota::MemoryCharge;

use super::write_order::Turn;
use super::{Client, Frame};
use crate::budget::Budget;
use crate::commands::{ddl, describe, roles};
use crate::expr::{Scope, evaluate_all, footprint};
use crate::plan::{Action, Plan};
use crate::schema::{Namespace, Origin, Schema, cache};
use crate::write::WriteSet;
use crate::{Result, Value, invalid, now_millis, system};

/// A plan with the values of its bind markers.
type BoundCall = (Rc<Plan>, Vec<Value>);

pub(super) struct Execution<'a> {
    pub(super) client: &'a Client,
    pub(super) turn: Turn<'a>,
    pub(super) budget: Budget<'a>,
    /// Whether the request may have changed anything.
    pub(super) is_write: bool,
}

impl Execution<'_> {
    pub(super) async fn run(&mut self, session: &mut Session, frame: &Frame, reloads_schema: bool) -> Result<Response> {
        let (client, request) = (self.client, Request::decode(&frame.header, &frame.body)?);
        let (server, version) = (&*client.server, session.schema_version());
        let schema = match server.schema.current(version).filter(|_| !reloads_schema) {
            Some(schema) => schema,
            None => Box::pin(cache::refresh(server, reloads_schema || version.is_some())).await?,
        };
        let (mut bytes, mut charge) = (0, MemoryCharge::default());
        let (call, paging, timestamp) = match request {
            Request::Prepare(text) => {
                return server
                    .prepared
                    .prepare(text, Namespace { schema: &schema, current: &client.keyspace.borrow() });
            }
            Request::Batch { calls, kind, timestamp } => {
                let mut bound = Vec::with_capacity(calls.len());
                for call in &calls {
                    bound.push(self.bind(call, &schema, &mut bytes).await?);
                    self.budget.hold(&mut charge, bytes)?;
                    self.budget.pause().await?;
                }
                return self.write(session, &bound, Some(kind), timestamp).await;
            }
            Request::Execute { call, paging, timestamp } => {
                (self.bind(&call, &schema, &mut bytes).await?, paging, timestamp)
            }
        };
        self.budget.hold(&mut charge, bytes)?;
        match &call.0.action {
            Action::Write { batch, .. } => self.write(session, std::slice::from_ref(&call), *batch, timestamp).await,
            Action::Select(select) => {
                self.turn.wait(0).await;
                session.set_command("CQL SELECT");
                let scope = Scope { arguments: &call.1, now: now_millis(), ..Scope::default() };
                if select.table.origin != Origin::System {
                    return Box::pin(select.execute(session, scope, paging, &self.budget)).await;
                }
                let rows = Box::pin(system::rows(server, session, client.address, &schema, &select.table)).await?;
                Box::pin(select.execute_on(rows, scope, &self.budget)).await
            }
            Action::Command(command, current) => {
                Box::pin(self.command(session, command, Namespace { schema: &schema, current })).await
            }
        }
    }

    async fn bind(&self, call: &Call<'_>, schema: &Schema, bytes: &mut usize) -> Result<BoundCall> {
        let plan = match call.source {
            Source::Text(text) => {
                Rc::new(Plan::new(text, Namespace { schema, current: &self.client.keyspace.borrow() })?)
            }
            Source::Prepared(id) => self.client.server.prepared.get(id, schema)?,
        };
        let mut arguments = plan.arguments(call, bytes)?;
        if !plan.computed.is_empty() {
            let scope = Scope { arguments: &arguments, ..Scope::default() };
            let computed = self.budget.compute(&plan.computed, &scope, evaluate_all).await?;
            *bytes += computed.iter().map(footprint).sum::<usize>();
            arguments.extend(computed);
        }
        Ok((plan, arguments))
    }

    async fn write(
        &mut self,
        session: &mut Session,
        calls: &[BoundCall],
        batch: Option<BatchKind>,
        timestamp: Option<i64>,
    ) -> Result<Response> {
        let mut set = WriteSet::new(batch);
        for (plan, arguments) in calls {
            let Action::Write { writes, .. } = &plan.action else {
                invalid!("Invalid statement in batch: only UPDATE, INSERT and DELETE statements are allowed")
            };
            for write in writes {
                set.add(write, Scope { arguments, ..Scope::default() })?;
            }
        }
        self.turn.wait(set.partition_mask()).await;
        self.is_write = true;
        session.set_command(if batch.is_some() { "CQL BATCH" } else { "CQL WRITE" });
        set.commit(session, timestamp).await
    }

    async fn command(&mut self, session: &mut Session, command: &Command, names: Namespace<'_>) -> Result<Response> {
        let client = self.client;
        self.turn.wait(if matches!(command, Command::Truncate(_)) { u128::MAX } else { 0 }).await;
        self.is_write = !matches!(command, Command::Use(_) | Command::Describe(_));
        session.set_command("CQL");
        match command {
            Command::Use(name) => {
                client.keyspace.replace(names.schema.keyspace(name)?.name.clone());
                Ok(Response::set_keyspace(name))
            }
            Command::Describe(what) => describe::run(what, names, &client.server.options.cluster),
            Command::Truncate(name) => ddl::truncate(session, names.table(name)?).await,
            Command::Ddl { ddl, is_conditional } => {
                ddl::run(&client.server, session, ddl, *is_conditional, names.current).await
            }
            Command::Role { command, is_conditional } => roles::run(session, command, *is_conditional, names).await,
        }
    }
}
