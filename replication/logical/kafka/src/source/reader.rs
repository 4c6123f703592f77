//! The thread that fetches and decodes the next batch while the worker commits the previous one.

use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use cairn_client::{Error, Result};

use super::decoder::Decoder;
use super::row::Row;
use super::{UNUSABLE_SCHEMA, is_data_error};
use crate::client::{Consumer, Fetched, Message, Offsets};
use crate::options::skip_hint;

/// A batch is complete when it takes this much memory, or when the brokers have no more messages.
const BATCH_BYTES: usize = 8 << 20;
/// How long the reader fetches for one batch.
const BATCH_TIME: Duration = Duration::from_millis(200);

/// A step in a partition.
pub(super) struct Entry {
    pub(super) partition: i32,
    /// The partition's next offset after this step.
    pub(super) end: i64,
    /// The leader epoch of the batch before `end`.
    pub(super) epoch: i32,
    /// `None` for offsets that have no committed message.
    pub(super) decoded: Option<Decoded>,
}

pub(super) struct Decoded {
    pub(super) message: Message,
    /// The rows, or why the message is rejected.
    pub(super) rows: Result<Vec<Row>>,
}

/// The entries of one transaction. An idle reader sends empty batches.
pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    /// The end of each partition.
    pub(super) ends: Offsets,
}

pub(super) struct Reader<'a> {
    consumer: Consumer<'a>,
    decoder: Decoder<'a>,
    batches: SyncSender<Result<Batch>>,
    entries: Vec<Entry>,
    bytes: usize,
}

impl<'a> Reader<'a> {
    /// Sends batches until the receiver is dropped. An error follows the messages that preceded it.
    pub(super) fn run(consumer: Consumer<'a>, decoder: Decoder<'a>, batches: SyncSender<Result<Batch>>) {
        let mut reader = Self { consumer, decoder, batches, entries: Vec::new(), bytes: 0 };
        let error = loop {
            if let Err(error) = reader.read_backlog().and_then(|()| reader.send()) {
                break error;
            }
        };
        if reader.entries.is_empty() || reader.send().is_ok() {
            // The receiver may be gone.
            let _ = reader.batches.send(Err(error));
        }
    }

    /// Joins several fetches, because each commit also checks the table and stores the offsets.
    fn read_backlog(&mut self) -> Result<()> {
        let start = Instant::now();
        self.read()?;
        while self.consumer.has_backlog() && start.elapsed() < BATCH_TIME {
            self.read()?;
        }
        Ok(())
    }

    fn read(&mut self) -> Result<()> {
        self.consumer.fetch()?;
        self.decoder.partitions = self.consumer.count_partitions();
        while let Some(Fetched { partition, messages, end, epoch }) = self.consumer.next_batch()? {
            for message in messages {
                let rows = match self.decoder.decode(partition, &message) {
                    Err(error) if error.code() == UNUSABLE_SCHEMA => {
                        let skip = skip_hint(partition, message.offset + 1);
                        return Err(error.with_hint(format!("Correct the schema. {skip}")));
                    }
                    Err(error) if !is_data_error(&error) => return Err(error),
                    rows => rows,
                };
                self.bytes += message_bytes(&message) + rows.iter().flatten().map(Row::bytes).sum::<usize>();
                self.entries.push(Entry {
                    partition,
                    end: message.offset + 1,
                    epoch,
                    decoded: Some(Decoded { message, rows }),
                });
                if self.bytes >= BATCH_BYTES {
                    self.send()?;
                }
            }
            match self.entries.last_mut() {
                Some(last) if (last.partition, last.epoch) == (partition, epoch) && last.end <= end => last.end = end,
                _ => self.entries.push(Entry { partition, end, epoch, decoded: None }),
            }
        }
        Ok(())
    }

    fn send(&mut self) -> Result<()> {
        self.bytes = 0;
        let next = Vec::with_capacity(self.entries.len());
        let batch = Batch { entries: std::mem::replace(&mut self.entries, next), ends: self.consumer.ends().clone() };
        self.batches.send(Ok(batch)).map_err(|_| Error::new("57014", "the subscription's worker has stopped"))
    }
}

fn message_bytes(message: &Message) -> usize {
    let values = message.headers.iter().map(|(_, value)| value).chain([&message.key, &message.value]);
    let names = message.headers.iter().map(|(name, _)| name);
    let bytes = values.flatten().chain(names).map(|bytes| bytes.len()).sum::<usize>();
    size_of::<Entry>() + size_of_val(&message.headers[..]) + bytes
}
