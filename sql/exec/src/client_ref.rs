//! A type-erased [`Client`], for the methods of `Dispatcher` and `Remote`.

use std::io;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_short::RowView;
use cairn_sql_types::SqlError;
use cairn_sql_types::kernel::EvalContext;

use crate::client::{Client, CopyInput, Format, Formats, Severity};
use crate::layers::BoxFuture;
use crate::tag::Tag;

/// A borrowed client of any type. `Client` has asynchronous methods, so it cannot be a trait object itself.
pub struct ClientRef<'a>(&'a mut dyn DynClient);

impl<'a> ClientRef<'a> {
    /// Borrows a client.
    pub fn new(client: &'a mut impl Client) -> Self {
        Self(client)
    }
}

impl Client for ClientRef<'_> {
    fn row_description(&mut self, columns: &[OutputColumn], formats: &Formats) {
        self.0.row_description(columns, formats)
    }

    fn row(
        &mut self,
        context: &EvalContext<'_>,
        columns: &[OutputColumn],
        formats: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError> {
        self.0.row(context, columns, formats, row)
    }

    fn command_complete(&mut self, tag: &Tag) {
        self.0.command_complete(tag)
    }

    fn empty_query(&mut self) {
        self.0.empty_query()
    }

    fn portal_suspended(&mut self) {
        self.0.portal_suspended()
    }

    fn notice(&mut self, severity: Severity, notice: &SqlError) {
        self.0.notice(severity, notice)
    }

    fn parameter_status(&mut self, name: &str, value: &str) {
        self.0.parameter_status(name, value)
    }

    fn copy_in(&mut self, columns: usize, format: Format) {
        self.0.copy_in(columns, format)
    }

    fn copy_out(&mut self, columns: usize, format: Format) {
        self.0.copy_out(columns, format)
    }

    fn copy_out_data(&mut self, data: &[u8]) {
        self.0.copy_out_data(data)
    }

    fn copy_out_done(&mut self) {
        self.0.copy_out_done()
    }

    fn mark(&self) -> usize {
        self.0.mark()
    }

    fn rewind(&mut self, mark: usize) {
        self.0.rewind(mark)
    }

    fn output_since(&self, mark: usize) -> Option<&[u8]> {
        self.0.output_since(mark)
    }

    fn is_laden(&self) -> bool {
        self.0.is_laden()
    }

    async fn relieve(&mut self) -> io::Result<()> {
        self.0.relieve().await
    }

    async fn flush_notices(&mut self) -> io::Result<()> {
        self.0.flush_notices().await
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        self.0.copy_input().await
    }
}

/// `Client` with boxed futures.
trait DynClient {
    fn row_description(&mut self, columns: &[OutputColumn], formats: &Formats);
    fn row(
        &mut self,
        context: &EvalContext<'_>,
        columns: &[OutputColumn],
        formats: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError>;
    fn command_complete(&mut self, tag: &Tag);
    fn empty_query(&mut self);
    fn portal_suspended(&mut self);
    fn notice(&mut self, severity: Severity, notice: &SqlError);
    fn parameter_status(&mut self, name: &str, value: &str);
    fn copy_in(&mut self, columns: usize, format: Format);
    fn copy_out(&mut self, columns: usize, format: Format);
    fn copy_out_data(&mut self, data: &[u8]);
    fn copy_out_done(&mut self);
    fn mark(&self) -> usize;
    fn rewind(&mut self, mark: usize);
    fn output_since(&self, mark: usize) -> Option<&[u8]>;
    fn is_laden(&self) -> bool;
    fn relieve(&mut self) -> BoxFuture<'_, io::Result<()>>;
    fn flush_notices(&mut self) -> BoxFuture<'_, io::Result<()>>;
    fn copy_input(&mut self) -> BoxFuture<'_, io::Result<CopyInput>>;
}

impl<C: Client> DynClient for C {
    fn row_description(&mut self, columns: &[OutputColumn], formats: &Formats) {
        Client::row_description(self, columns, formats)
    }

    fn row(
        &mut self,
        context: &EvalContext<'_>,
        columns: &[OutputColumn],
        formats: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError> {
        Client::row(self, context, columns, formats, row)
    }

    fn command_complete(&mut self, tag: &Tag) {
        Client::command_complete(self, tag)
    }

    fn empty_query(&mut self) {
        Client::empty_query(self)
    }

    fn portal_suspended(&mut self) {
        Client::portal_suspended(self)
    }

    fn notice(&mut self, severity: Severity, notice: &SqlError) {
        Client::notice(self, severity, notice)
    }

    fn parameter_status(&mut self, name: &str, value: &str) {
        Client::parameter_status(self, name, value)
    }

    fn copy_in(&mut self, columns: usize, format: Format) {
        Client::copy_in(self, columns, format)
    }

    fn copy_out(&mut self, columns: usize, format: Format) {
        Client::copy_out(self, columns, format)
    }

    fn copy_out_data(&mut self, data: &[u8]) {
        Client::copy_out_data(self, data)
    }

    fn copy_out_done(&mut self) {
        Client::copy_out_done(self)
    }

    fn mark(&self) -> usize {
        Client::mark(self)
    }

    fn rewind(&mut self, mark: usize) {
        Client::rewind(self, mark)
    }

    fn output_since(&self, mark: usize) -> Option<&[u8]> {
        Client::output_since(self, mark)
    }

    fn is_laden(&self) -> bool {
        Client::is_laden(self)
    }

    fn relieve(&mut self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(Client::relieve(self))
    }

    fn flush_notices(&mut self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(Client::flush_notices(self))
    }

    fn copy_input(&mut self) -> BoxFuture<'_, io::Result<CopyInput>> {
        Box::pin(Client::copy_input(self))
    }
}
