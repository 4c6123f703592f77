//! COPY to and from a server file. File I/O runs on the worker pool.

use std::io;
use std::sync::Arc;

use cairn_sql_analytics::Analytics;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_files::{FileReader, FileWriter};
use cairn_sql_short::RowView;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{SqlError, SqlState};

use crate::client::{Client, CopyInput, Format, Formats, Severity};
use crate::failure::Failure;
use crate::session::Session;
use crate::tag::Tag;

/// The size of each read or write.
const PIECE_BYTES: usize = 256 << 10;

/// A [`Client`] that redirects COPY data to or from a file, and forwards other messages to the real client.
pub(super) struct FileEnd<'a, C> {
    client: &'a mut C,
    analytics: Arc<Analytics>,
    way: Option<Way>,
    buffer: Vec<u8>,
    /// The error of a failed read or write.
    error: Option<SqlError>,
}

enum Way {
    From(FileReader),
    To(FileWriter),
}

impl<'a, C: Client> FileEnd<'a, C> {
    /// Opens the file for reading if `from` is set, and creates it otherwise.
    pub(super) async fn open(session: &Session, path: &str, from: bool, client: &'a mut C) -> Result<Self, SqlError> {
        session.check_files()?;
        let (analytics, path) = (session.core.analytics.clone(), path.to_owned());
        let open = move || match from {
            true => FileReader::open(&path).map(Way::From),
            false => FileWriter::create(&path).map(Way::To),
        };
        let way = analytics.compute(open).await??;
        Ok(Self { client, analytics, way: Some(way), buffer: Vec::new(), error: None })
    }

    /// Completes the file after a successful COPY. Otherwise returns the underlying error.
    pub(super) async fn finish(mut self, done: Result<Tag, Failure>) -> Result<Tag, Failure> {
        let tag = match done {
            Err(Failure::Io(error)) => return Err(self.error.map_or(Failure::Io(error), Failure::Sql)),
            done => done?,
        };
        if let Some(Way::To(mut writer)) = self.way.take() {
            let rest = std::mem::take(&mut self.buffer);
            self.analytics.compute(move || writer.write(&rest).and_then(|()| writer.finish())).await??;
        }
        Ok(tag)
    }

    /// Runs a file operation on the worker pool. Stores any error for [`Self::finish`] to report.
    async fn elsewhere<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Way) -> Result<T, SqlError> + Send + 'static,
    ) -> io::Result<T> {
        let Some(mut way) = self.way.take() else { return Err(io::Error::other("the file is closed")) };
        let done = self.analytics.compute(move || {
            let done = work(&mut way);
            (way, done)
        });
        let failed = match done.await {
            Ok((way, Ok(value))) => {
                self.way = Some(way);
                return Ok(value);
            }
            Ok((_, Err(error))) | Err(error) => error,
        };
        self.error = Some(failed);
        Err(io::Error::other("could not access server file"))
    }
}

impl Session {
    /// Fails with 42501 if the session may not access server files.
    pub(crate) fn check_files(&self) -> Result<(), SqlError> {
        match self.core.config.files && !self.files_denied {
            true => Ok(()),
            false => Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied to access server files")
                .hint("Anyone can COPY to stdout or from stdin. Set instance.pg.files to allow file access.")),
        }
    }
}

impl<C: Client> Client for FileEnd<'_, C> {
    fn row_description(&mut self, columns: &[OutputColumn], formats: &Formats) {
        self.client.row_description(columns, formats);
    }

    fn row(
        &mut self,
        context: &EvalContext<'_>,
        columns: &[OutputColumn],
        formats: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError> {
        self.client.row(context, columns, formats, row)
    }

    fn command_complete(&mut self, tag: &Tag) {
        self.client.command_complete(tag);
    }

    fn empty_query(&mut self) {
        self.client.empty_query();
    }

    fn portal_suspended(&mut self) {
        self.client.portal_suspended();
    }

    fn notice(&mut self, severity: Severity, notice: &SqlError) {
        self.client.notice(severity, notice);
    }

    fn parameter_status(&mut self, name: &str, value: &str) {
        self.client.parameter_status(name, value);
    }

    fn copy_in(&mut self, _: usize, _: Format) {}

    fn copy_out(&mut self, _: usize, _: Format) {}

    fn copy_out_data(&mut self, data: &[u8]) {
        self.buffer.extend_from_slice(data);
    }

    fn copy_out_done(&mut self) {}

    fn mark(&self) -> usize {
        self.client.mark()
    }

    fn rewind(&mut self, mark: usize) {
        self.client.rewind(mark);
    }

    fn is_laden(&self) -> bool {
        self.buffer.len() >= PIECE_BYTES
    }

    async fn relieve(&mut self) -> io::Result<()> {
        let data = std::mem::take(&mut self.buffer);
        self.elsewhere(move |way| match way {
            Way::To(writer) => writer.write(&data),
            Way::From(_) => Ok(()),
        })
        .await
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        let read = |way: &mut Way| match way {
            Way::From(reader) => reader.read(PIECE_BYTES),
            Way::To(_) => Ok(Vec::new()),
        };
        let data = self.elsewhere(read).await?;
        Ok(if data.is_empty() { CopyInput::Done } else { CopyInput::Data(data) })
    }
}
