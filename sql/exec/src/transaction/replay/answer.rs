//! The messages that a statement has sent to its client, in a form that can be compared.

use std::hash::{BuildHasher, DefaultHasher, Hasher, RandomState};
use std::io;
use std::sync::LazyLock;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_short::RowView;
use cairn_sql_types::SqlError;
use cairn_sql_types::kernel::EvalContext;

use crate::client::{Client, CopyInput, Format, Formats, Severity};
use crate::tag::Tag;

/// Copying is cheaper than hashing, so an answer up to this size is kept as it is.
const VERBATIM_BYTES_MAX: usize = 16 << 10;

/// A replay discards its output whenever it has produced this much.
const DISCARD_BYTES: usize = 64 << 10;

/// The keys are secret, so that no session can choose rows whose digest is that of other rows.
static KEYS: LazyLock<[RandomState; 2]> = LazyLock::new(Default::default);

/// Encoded messages. Equality does not depend on the pieces in which they were appended.
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(super) enum Answer {
    Verbatim(Vec<u8>),
    /// A keyed digest of 128 bits.
    #[serde(skip)]
    Digest(Box<[DefaultHasher; 2]>),
    /// The client does not show its output. This equals no answer.
    #[serde(skip)]
    Unknown,
}

impl Default for Answer {
    fn default() -> Self {
        Self::Verbatim(Vec::new())
    }
}

impl Answer {
    /// Appends a client's output since `mark`.
    #[inline]
    pub(super) fn append(&mut self, client: &impl Client, mark: usize) {
        match client.output_since(mark) {
            Some([]) => {}
            Some(bytes) => self.append_bytes(bytes),
            None => *self = Self::Unknown,
        }
    }

    pub(super) fn append_bytes(&mut self, bytes: &[u8]) {
        match self {
            Self::Verbatim(kept) if kept.len() + bytes.len() <= VERBATIM_BYTES_MAX => kept.extend_from_slice(bytes),
            Self::Verbatim(kept) => {
                let kept = std::mem::take(kept);
                *self = Self::Digest(Box::new(KEYS.each_ref().map(RandomState::build_hasher)));
                self.append_bytes(&kept);
                self.append_bytes(bytes);
            }
            Self::Digest(hashers) => hashers.iter_mut().for_each(|hasher| hasher.write(bytes)),
            Self::Unknown => {}
        }
    }

    pub(super) fn is_same_as(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Verbatim(one), Self::Verbatim(other)) => one == other,
            (Self::Digest(one), Self::Digest(other)) => one.iter().zip(&**other).all(|(a, b)| a.finish() == b.finish()),
            _ => false,
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        if let Self::Verbatim(kept) = self { kept.capacity() } else { size_of::<[DefaultHasher; 2]>() }
    }
}

/// What a [`Recorder`] does with a statement's output.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Output {
    /// It passes it on.
    Unrecorded,
    /// It passes it on, and records it before it leaves the buffer.
    Recorded,
    /// It records it and discards it, because the client has received it before.
    Repeated,
}

/// A client that records the answer of one statement.
pub(super) struct Recorder<'a, C> {
    client: &'a mut C,
    output: Output,
    /// The start of the part of the buffer that `answer` lacks.
    mark: usize,
    answer: Answer,
    has_flushed: bool,
}

impl<'a, C: Client> Recorder<'a, C> {
    #[inline]
    pub(super) fn new(client: &'a mut C, output: Output) -> Self {
        Self { mark: client.mark(), client, output, answer: Answer::default(), has_flushed: false }
    }

    /// Returns whether the client may have received a part of the answer.
    #[inline]
    pub(super) fn has_flushed(&self) -> bool {
        self.has_flushed
    }

    #[inline]
    pub(super) fn finish(mut self) -> Answer {
        self.record_buffer();
        self.answer
    }

    /// Returns whether the buffer may be flushed now.
    #[inline]
    fn record_buffer(&mut self) -> bool {
        if self.output != Output::Unrecorded {
            self.answer.append(self.client, self.mark);
        }
        if self.output == Output::Repeated {
            self.client.rewind(self.mark);
        }
        self.output != Output::Repeated
    }

    async fn flush(&mut self, is_forced: bool) -> io::Result<()> {
        if !self.record_buffer() {
            return Ok(());
        }
        self.has_flushed = true;
        let flushed = if is_forced { self.client.flush_notices().await } else { self.client.relieve().await };
        self.mark = self.client.mark();
        flushed
    }
}

impl<C: Client> Client for Recorder<'_, C> {
    fn row_description(&mut self, columns: &[OutputColumn], formats: &Formats) {
        self.client.row_description(columns, formats)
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
        self.client.command_complete(tag)
    }

    fn empty_query(&mut self) {
        self.client.empty_query()
    }

    fn portal_suspended(&mut self) {
        self.client.portal_suspended()
    }

    fn notice(&mut self, severity: Severity, notice: &SqlError) {
        self.client.notice(severity, notice)
    }

    fn parameter_status(&mut self, name: &str, value: &str) {
        self.client.parameter_status(name, value)
    }

    fn copy_in(&mut self, columns: usize, format: Format) {
        self.client.copy_in(columns, format)
    }

    fn copy_out(&mut self, columns: usize, format: Format) {
        self.client.copy_out(columns, format)
    }

    fn copy_out_data(&mut self, data: &[u8]) {
        self.client.copy_out_data(data)
    }

    fn copy_out_done(&mut self) {
        self.client.copy_out_done()
    }

    fn mark(&self) -> usize {
        self.client.mark()
    }

    fn rewind(&mut self, mark: usize) {
        self.client.rewind(mark)
    }

    fn is_laden(&self) -> bool {
        match self.output {
            Output::Repeated => self.client.mark() >= self.mark + DISCARD_BYTES,
            Output::Recorded | Output::Unrecorded => self.client.is_laden(),
        }
    }

    async fn relieve(&mut self) -> io::Result<()> {
        if self.is_laden() { self.flush(false).await } else { Ok(()) }
    }

    async fn flush_notices(&mut self) -> io::Result<()> {
        self.flush(true).await
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        (self.answer, self.has_flushed) = (Answer::Unknown, true);
        self.client.copy_input().await
    }
}
