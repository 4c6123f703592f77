//! COPY to and from a server file. File I/O runs on the worker pool.

use std::io;
use std::sync::Arc;

use cairn_sql_analytics::Analytics;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_exec::auth::parameters;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, CopyInput, Format, Formats, Severity};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::tag::Tag;
use cairn_sql_files::{FileReader, FileWriter};
use cairn_sql_short::RowView;
use cairn_sql_types::SqlError;
use cairn_sql_types::kernel::EvalContext;

/// The size of each read or write.
const PIECE_BYTES: usize = 256 << 10;

/// A [`Client`] that redirects COPY data to or from a file, and forwards other messages to the real client.
pub(crate) struct FileClient<'a, C> {
    client: &'a mut C,
    analytics: Arc<Analytics>,
    file: Option<OpenFile>,
    buffer: Vec<u8>,
    /// The error of a failed read or write.
    error: Option<SqlError>,
}

enum OpenFile {
    Reader(FileReader),
    Writer(FileWriter),
}

impl<'a, C: Client> FileClient<'a, C> {
    /// Opens the file for reading if `from` is set, and creates it otherwise.
    pub(crate) async fn open(backend: &Backend, path: &str, from: bool, client: &'a mut C) -> Result<Self, SqlError> {
        parameters::check_file_access(backend)?;
        let (analytics, path) = (backend.core.analytics.clone(), path.to_owned());
        let open = move || match from {
            true => FileReader::open(&path).map(OpenFile::Reader),
            false => FileWriter::create(&path).map(OpenFile::Writer),
        };
        let file = analytics.compute(open).await??;
        Ok(Self { client, analytics, file: Some(file), buffer: Vec::new(), error: None })
    }

    /// Completes the file after a successful COPY. Otherwise returns the underlying error.
    pub(crate) async fn finish(mut self, done: Result<Tag, Failure>) -> Result<Tag, Failure> {
        let tag = match done {
            Err(Failure::Io(error)) => return Err(self.error.map_or(Failure::Io(error), Failure::Sql)),
            done => done?,
        };
        if let Some(OpenFile::Writer(mut writer)) = self.file.take() {
            let rest = std::mem::take(&mut self.buffer);
            self.analytics.compute(move || writer.write(&rest).and_then(|()| writer.finish())).await??;
        }
        Ok(tag)
    }

    /// Runs a file operation on the worker pool. Stores any error for `finish` to report.
    async fn with_file_on_pool<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut OpenFile) -> Result<T, SqlError> + Send + 'static,
    ) -> io::Result<T> {
        let Some(mut file) = self.file.take() else { return Err(io::Error::other("the file is closed")) };
        let done = self.analytics.compute(move || {
            let done = work(&mut file);
            (file, done)
        });
        let failed = match done.await {
            Ok((file, Ok(value))) => {
                self.file = Some(file);
                return Ok(value);
            }
            Ok((_, Err(error))) | Err(error) => error,
        };
        self.error = Some(failed);
        Err(io::Error::other("could not access server file"))
    }
}

impl<C: Client> Client for FileClient<'_, C> {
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
        self.with_file_on_pool(move |file| match file {
            OpenFile::Writer(writer) => writer.write(&data),
            OpenFile::Reader(_) => Ok(()),
        })
        .await
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        let read = |file: &mut OpenFile| match file {
            OpenFile::Reader(reader) => reader.read(PIECE_BYTES),
            OpenFile::Writer(_) => Ok(Vec::new()),
        };
        let data = self.with_file_on_pool(read).await?;
        Ok(if data.is_empty() { CopyInput::Done } else { CopyInput::Data(data) })
    }
}
