//! The output plugin `pgoutput`: PostgreSQL's logical replication messages, in protocol versions 1 to 3. The versions
//! differ only for uncommitted transactions, which Cairn never sends.

mod route;

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::change_log::{
    Bytes, ColumnDescription, Message, RESERVED_PREFIX, RelationDescription, RowChange,
};
use cairn_sql_catalog::name_list::names;
use cairn_sql_catalog::publication::{Action, Publication};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, io};
use rustc_hash::FxHashMap;

use self::route::Route;
use crate::output::{DecodedTable, Options, OutputPlugin, Place, Style, boolean, invalid_option};

const VERSION_MAX: u32 = 3;

pub(crate) struct PgOutput {
    pub(crate) publications: Vec<Arc<Publication>>,
    routes: FxHashMap<u32, Route>,
    encoder: Encoder,
    sends_messages: bool,
    /// Whether a publication includes the server's own messages about DDL.
    sends_ddl: bool,
    only_local: bool,
}

/// Writes the messages.
struct Encoder {
    style: Style,
    is_binary: bool,
    has_begun: bool,
}

impl PgOutput {
    pub(crate) fn new(catalog: &Catalog, options: &Options, style: Style) -> Result<Self, SqlError> {
        let (mut version, mut publications) = (0_u32, Vec::new());
        let (mut is_binary, mut sends_messages, mut only_local, mut streaming) = (false, false, false, false);
        for (number, (name, value)) in options.iter().enumerate() {
            if options[..number].iter().any(|(earlier, _)| earlier == name) {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
            }
            let (text, is_on) = (value.as_deref().unwrap_or_default(), || boolean(name, value.as_deref()));
            match name.as_str() {
                "proto_version" => version = text.parse().map_err(|_| invalid_option("invalid proto_version"))?,
                "publication_names" => {
                    publications = names(text)
                        .ok_or_else(|| SqlError::new(SqlState::INVALID_NAME, "invalid publication_names syntax"))?;
                }
                "binary" => is_binary = is_on()?,
                "messages" => sends_messages = is_on()?,
                "streaming" => streaming = is_on()?,
                "two_phase" => crate::slot::refuse_two_phase(is_on()?)?,
                "origin" if matches!(text, "none" | "any") => only_local = text == "none",
                "origin" => return Err(invalid_option(format!("unrecognized origin value: \"{text}\""))),
                _ => return Err(invalid_option(format!("unrecognized pgoutput option: {name}"))),
            }
        }
        check_version(version, streaming)?;
        if publications.is_empty() {
            return Err(invalid_option("publication_names parameter missing"));
        }
        let publications = publications
            .iter()
            .map(|name| cairn_sql_catalog::publication::named(catalog, name).cloned())
            .collect::<Result<Vec<_>, _>>()?;
        let sends_ddl = publications.iter().any(|own| own.ddl);
        let encoder = Encoder { style, is_binary, has_begun: false };
        Ok(Self { publications, routes: FxHashMap::default(), encoder, sends_messages, sends_ddl, only_local })
    }

    fn route(&mut self, table: &DecodedTable) -> Result<(&mut Route, &mut Encoder), SqlError> {
        use std::collections::hash_map::Entry::{Occupied, Vacant};
        let route = match self.routes.entry(table.description.relation.oid) {
            Occupied(known) => known.into_mut(),
            Vacant(free) => free.insert(Route::new(&table.description, &self.publications)?),
        };
        Ok((route, &mut self.encoder))
    }
}

fn check_version(version: u32, streaming: bool) -> Result<(), SqlError> {
    let message = match version {
        0 => "client sent proto_version=0 but we only support protocol 1 or higher".to_owned(),
        1 if streaming => "requested proto_version=1 does not support streaming, need 2 or higher".to_owned(),
        1..=VERSION_MAX => return Ok(()),
        _ => format!("client sent proto_version={version} but we only support protocol {VERSION_MAX} or lower"),
    };
    Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message))
}

fn put(at: &mut Place<'_>, fields: &[&[u8]]) {
    fields.iter().for_each(|field| at.out.bytes.extend_from_slice(field));
}

impl Encoder {
    fn string(&self, at: &mut Place<'_>, text: &str) -> Result<(), SqlError> {
        put(at, &[&self.style.encoding.encode(text)?[..], b"\0"]);
        Ok(())
    }

    fn qualified_name(&self, at: &mut Place<'_>, schema: &str, name: &str) -> Result<(), SqlError> {
        self.string(at, if schema == "pg_catalog" { "" } else { schema })?;
        self.string(at, name)
    }

    /// Sends Begin and Origin before the transaction's first change.
    fn begin(&mut self, at: &mut Place<'_>) -> Result<(), SqlError> {
        if std::mem::replace(&mut self.has_begun, true) {
            return Ok(());
        }
        let (txn, origin) = (at.txn, at.origin);
        put(at, &[b"B", &txn.commit_lsn().to_be_bytes(), &txn.time().to_be_bytes(), &txn.xid().to_be_bytes()]);
        if !origin.is_empty() {
            at.finish_at(txn.begin_lsn(), true);
            put(at, &[b"O", &0_u64.to_be_bytes()]);
            self.string(at, origin)?;
        }
        at.finish_at(txn.begin_lsn(), false);
        Ok(())
    }

    /// Sends what must precede a change of this table.
    fn introduce(&mut self, at: &mut Place<'_>, route: &mut Route) -> Result<(), SqlError> {
        self.begin(at)?;
        if !std::mem::replace(&mut route.is_introduced, true) {
            std::iter::once(&route.shown).chain(&route.partition).try_for_each(|own| self.relation(at, own))?;
        }
        Ok(())
    }

    /// Sends Relation, after Type for each column that needs it.
    fn relation(&self, at: &mut Place<'_>, relation: &RelationDescription) -> Result<(), SqlError> {
        for (ty, names) in relation.columns.iter().filter_map(|column| Some((column.ty, column.type_names.as_ref()?))) {
            put(at, &[b"Y", &ty.to_be_bytes()]);
            self.qualified_name(at, &names.schema, &names.base)?;
            at.finish_at(at.lsn, true);
        }
        put(at, &[b"R", &relation.oid.to_be_bytes()]);
        self.qualified_name(at, &relation.schema, &relation.name)?;
        put(at, &[&[relation.identity], &(relation.columns.len() as u16).to_be_bytes()]);
        for column in &relation.columns {
            at.out.bytes.push(column.is_key.into());
            self.string(at, &column.name)?;
            put(at, &[&column.ty.to_be_bytes(), &column.modifier.to_be_bytes()]);
        }
        at.finish_at(at.lsn, true);
        Ok(())
    }

    /// Appends TupleData.
    fn tuple(&self, out: &mut Vec<u8>, table: &DecodedTable, route: &Route, row: Bytes<'_>) -> Result<(), SqlError> {
        out.extend((route.shown.columns.len() as u16).to_be_bytes());
        table.for_each_value(row, &route.shown.columns, |column, ty, value| self.value(out, column, ty, value))
    }

    fn value(&self, out: &mut Vec<u8>, column: &ColumnDescription, ty: TypeId, value: &Datum) -> Result<(), SqlError> {
        if value.is_null() {
            out.push(b'n');
            return Ok(());
        }
        // Each value states its format. Binary strings would need the conversion of their encoding.
        let is_binary = self.is_binary && !column.is_text && self.style.encoding.is_plain();
        out.extend([if is_binary { b'b' } else { b't' }, 0, 0, 0, 0]);
        let start = out.len();
        match is_binary {
            true => io::send(&self.style.context(), ty, value, out),
            false => io::output(&self.style.context(), ty, value, out),
        }
        if !self.style.encoding.is_plain() {
            let text = out.split_off(start);
            out.extend_from_slice(&self.style.encoding.encode(&String::from_utf8_lossy(&text))?);
        }
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }
}

impl OutputPlugin for PgOutput {
    fn accepts(&self, origin: &str) -> bool {
        !self.only_local || origin.is_empty()
    }

    fn invalidate(&mut self, table: u32) {
        self.routes.remove(&table);
    }

    fn row(&mut self, at: &mut Place<'_>, table: &DecodedTable, change: RowChange<'_>) -> Result<(), SqlError> {
        let (route, encoder) = self.route(table)?;
        let Some(action) = route.filter(&change)? else { return Ok(()) };
        encoder.introduce(at, route)?;
        put(at, &[&action.keyword().as_bytes()[..1], &route.shown.oid.to_be_bytes()]);
        if let Some(old) = change.old.filter(|_| action != Action::Insert) {
            at.out.bytes.push(if route.shown.identity == b'f' { b'O' } else { b'K' });
            encoder.tuple(&mut at.out.bytes, table, route, old)?;
        }
        if let Some(new) = change.new.filter(|_| action != Action::Delete) {
            at.out.bytes.push(b'N');
            encoder.tuple(&mut at.out.bytes, table, route, new)?;
        }
        at.finish();
        Ok(())
    }

    fn truncate(&mut self, at: &mut Place<'_>, tables: &[&DecodedTable], options: u8) -> Result<(), SqlError> {
        let mut oids = Vec::new();
        for table in tables {
            let (route, encoder) = self.route(table)?;
            if route.publishes(Action::Truncate) && route.partition.is_none() {
                encoder.introduce(at, route)?;
                oids.push(route.shown.oid.to_be_bytes());
            }
        }
        if !oids.is_empty() {
            put(at, &[b"T", &(oids.len() as u32).to_be_bytes(), &[options], oids.as_flattened()]);
            at.finish();
        }
        Ok(())
    }

    fn message(&mut self, at: &mut Place<'_>, message: Message<'_>) -> Result<(), SqlError> {
        let (Message { is_transactional, prefix, content: Bytes(content) }, lsn) = (message, at.lsn);
        if !self.sends_messages || prefix.starts_with(RESERVED_PREFIX) && !self.sends_ddl {
            return Ok(());
        } else if is_transactional {
            self.encoder.begin(at)?;
        }
        put(at, &[&[b'M', u8::from(is_transactional)], &lsn.to_be_bytes()]);
        self.encoder.string(at, prefix)?;
        put(at, &[&(content.len() as u32).to_be_bytes(), content]);
        at.finish();
        Ok(())
    }

    fn commit(&mut self, at: &mut Place<'_>) {
        let txn = at.txn;
        if std::mem::take(&mut self.encoder.has_begun) {
            put(at, &[b"C\0", &txn.commit_lsn().to_be_bytes(), &txn.end.lsn.to_be_bytes(), &txn.time().to_be_bytes()]);
            at.finish();
        }
    }
}
