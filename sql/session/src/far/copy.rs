//! COPY pushdown. A COPY whose tables are all on one remote replica set is forwarded to it unchanged.

use std::time::Instant;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::{Copy, CopySource};
use cairn_sql_catalog::schema::Column;
use cairn_sql_types::{SqlError, SqlState};

use super::seat::{Place, Seat};
use crate::client::{Client, CopyInput, Format};
use crate::failure::Failure;
use crate::prepared::Prepared;
use crate::session::Session;
use crate::tag::Tag;

impl Session {
    /// Returns whether a COPY has the same meaning on the replica set. Binary format may not, because it contains the
    /// OIDs of user-defined types.
    fn is_whole_copy(&self, copy: &Copy, prepared: &Prepared) -> bool {
        let has_own_types = self.catalog().user_types().next().is_some();
        match &copy.source {
            _ if copy.filter.is_some() || has_own_types && copy.format.binary => false,
            CopySource::Table(table, _) => !table.columns.iter().any(|column| column.ty.id.is_registered()),
            CopySource::Query(query) => self.is_whole(prepared, &mut Statement::Query(query.clone())),
        }
    }

    /// Forwards a COPY that involves a single remote replica set. Returns `None` if the coordinator must run it.
    pub(crate) async fn copy_far(
        &mut self,
        copy: &Copy,
        prepared: &Prepared,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<Option<Tag>, Failure> {
        let Place::Far(Seat { sets, .. }) = self.place(prepared) else { return Ok(None) };
        let [set] = sets.as_slice() else { return Ok(None) };
        let catalog = self.catalog();
        let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table).filter(|_| used.write));
        let has_defaults = |column: &Column| column.default.is_some() || column.identity.is_some();
        // The coordinator evaluates defaults and fires triggers.
        let is_of_here = tables.any(|table| table.columns.iter().any(has_defaults) || !table.triggers.is_empty());
        if is_of_here || !self.encoding().is_plain() || !self.is_whole_copy(copy, prepared) {
            return Ok(None);
        }
        self.with_branch(set, false, deadline, async |session, joined| {
            let (there, branch) = ([joined.whereabouts()], &mut joined.branch);
            let (from, columns, binary) = session.hear_of(&there, deadline, branch.copy(&prepared.text)).await??;
            let format = if binary { Format::Binary } else { Format::Text };
            if from {
                client.copy_out(columns, format);
                while let Some(data) = session.hear_of(&there, deadline, branch.copied()).await?? {
                    // The remote snapshot has been taken. A slow client must not delay commits on that replica set.
                    joined.glance = None;
                    client.copy_out_data(&data);
                    session.relieve(deadline, client).await?;
                }
                client.copy_out_done();
            } else {
                joined.glance = None;
                client.copy_in(columns, format);
                loop {
                    match session.interruptible(deadline, client.copy_input()).await?? {
                        CopyInput::Data(data) => session.hear_of(&there, deadline, branch.copy_more(&data)).await??,
                        CopyInput::Done => break,
                        CopyInput::Fail(reason) => return Err(SqlError::new(SqlState::QUERY_CANCELED, reason).into()),
                    }
                }
            }
            let tag = session.hear_of(&there, deadline, branch.copy_done(from)).await??;
            Ok(Some(Tag::from(tag)))
        })
        .await
    }
}
