//! The `WITH` options of Kafka subscriptions. An option that would have no effect is an error.

use std::collections::BTreeMap;

use cairn_client::{Error, Result};
use cairn_subscriber::parse_boolean;
use kafka_protocol::records::Compression;

use crate::client::{Address, Edge, Offsets, ProducerSettings};

/// A broker's default `socket.request.max.bytes`.
const REQUEST_BYTES: usize = 100 << 20;
const REQUEST_BYTES_MIN: usize = 1024;

/// Every Kafka client can read gzip without a further library.
const CODECS: [(&str, Compression); 5] = [
    ("gzip", Compression::Gzip),
    ("snappy", Compression::Snappy),
    ("lz4", Compression::Lz4),
    ("zstd", Compression::Zstd),
    ("none", Compression::None),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Avro,
    Raw,
}

/// What surrounds the fields of a row in a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Envelope {
    /// Kafka Connect's, if the message would otherwise fill no column.
    Auto,
    Connect,
    /// A change event, with or without Kafka Connect's envelope around it.
    Debezium,
}

/// The unit of a number that stands for a time, with its length in nanoseconds.
#[derive(Clone, Copy)]
pub(crate) enum TimeUnit {
    Second = 1_000_000_000,
    Millisecond = 1_000_000,
    Microsecond = 1_000,
    Nanosecond = 1,
}

const ENVELOPES: [(&str, Envelope); 3] =
    [("auto", Envelope::Auto), ("connect", Envelope::Connect), ("debezium", Envelope::Debezium)];

const TIME_UNITS: [(&str, Option<TimeUnit>); 5] = [
    ("auto", None),
    ("s", Some(TimeUnit::Second)),
    ("ms", Some(TimeUnit::Millisecond)),
    ("us", Some(TimeUnit::Microsecond)),
    ("ns", Some(TimeUnit::Nanosecond)),
];

/// A part of a message that can fill a column.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Key,
    Value,
    Headers,
    Partition,
    Offset,
    Timestamp,
}

const PARTS: [(&str, Part); 6] = [
    ("key_column", Part::Key),
    ("value_column", Part::Value),
    ("headers_column", Part::Headers),
    ("partition_column", Part::Partition),
    ("offset_column", Part::Offset),
    ("timestamp_column", Part::Timestamp),
];

/// The options of a subscription that reads a topic.
pub(crate) struct SourceOptions {
    pub(crate) format: Format,
    pub(crate) envelope: Envelope,
    pub(crate) time_unit: Option<TimeUnit>,
    /// The launcher has qualified and quoted this name and the next.
    pub(crate) table: String,
    pub(crate) dead_letter: Option<String>,
    pub(crate) upserts: bool,
    pub(crate) start: Edge,
    pub(crate) skip_to: Offsets,
    pub(crate) consumer_group: Option<String>,
    /// The parts by the name of their column.
    pub(crate) parts: BTreeMap<String, Part>,
}

impl SourceOptions {
    pub(crate) fn parse(options: &BTreeMap<String, String>, address: &Address) -> Result<Self> {
        let mut unread = Unread(options.clone());
        let format =
            unread.choose("format", &[("json", Format::Json), ("avro", Format::Avro), ("raw", Format::Raw)])?;
        check_registry(address, format)?;
        let (envelope, time_unit) = (unread.choose("envelope", &ENVELOPES)?, unread.choose("time_unit", &TIME_UNITS)?);
        if format == Format::Raw && (envelope != Envelope::Auto || time_unit.is_some()) {
            return Err(Error::new("22023", "envelope and time_unit do not apply to format = raw"));
        } else if format == Format::Avro && envelope == Envelope::Connect {
            return Err(Error::new("22023", "envelope = connect applies only to format = json"));
        }
        let mut modes = [("insert", false), ("upsert", true)];
        if envelope == Envelope::Debezium {
            modes.reverse();
        }
        let mut parts = BTreeMap::new();
        for (option, part) in PARTS {
            let default = || (format == Format::Raw && part == Part::Value).then(|| "value".to_owned());
            if let Some(column) = unread.take(option).or_else(default)
                && parts.insert(column.clone(), part).is_some()
            {
                return Err(Error::new("42701", format!("column \"{column}\" specified more than once")));
            }
        }
        let table = unread.take("into").ok_or_else(|| {
            Error::new("42601", "a Kafka subscription needs a table or a publication")
                .with_hint("Add WITH (into = 'table') to read the topic, or PUBLICATION name to write to Kafka.")
        })?;
        let parsed = Self {
            format,
            envelope,
            time_unit,
            table,
            parts,
            dead_letter: unread.take("dead_letter"),
            upserts: unread.choose("mode", &modes)?,
            start: unread.choose("start", &[("earliest", Edge::Earliest), ("latest", Edge::Latest)])?,
            skip_to: unread.take("skip_to").map(|text| parse_offsets(&text)).transpose()?.unwrap_or_default(),
            consumer_group: unread.take("consumer_group"),
        };
        unread.finish().map(|()| parsed)
    }
}

/// The options of a subscription that writes publications to topics.
pub(crate) struct SinkOptions {
    pub(crate) slot: String,
    /// Whether to send the existing rows first.
    pub(crate) copy_data: bool,
    /// Whether a message without a value follows each delete, so that compaction removes the key.
    pub(crate) tombstones: bool,
    /// The table for messages that are too large. The launcher has qualified and quoted its name.
    pub(crate) dead_letter: Option<String>,
    pub(crate) producer: ProducerSettings,
}

impl SinkOptions {
    pub(crate) fn parse(options: &BTreeMap<String, String>, address: &Address) -> Result<Self> {
        let mut unread = Unread(options.clone());
        check_registry(address, unread.choose("format", &[("json", Format::Json)])?)?;
        let slot = unread.take("slot_name").filter(|slot| slot != "none");
        let slot = slot.ok_or_else(|| Error::new("22023", "a subscription that writes to Kafka needs a slot_name"))?;
        let request_bytes_max = unread.take("max_request_size").map_or(Ok(REQUEST_BYTES), |text| {
            text.parse().ok().filter(|bytes| (REQUEST_BYTES_MIN..=i32::MAX as usize).contains(bytes)).ok_or_else(|| {
                invalid_value("max_request_size", &text)
                    .with_hint(format!("It is a number of bytes from {REQUEST_BYTES_MIN} to {}.", i32::MAX))
            })
        })?;
        let parsed = Self {
            slot,
            copy_data: unread.flag("copy_data")?,
            tombstones: unread.flag("tombstones")?,
            dead_letter: unread.take("dead_letter"),
            producer: ProducerSettings { compression: unread.choose("compression", &CODECS)?, request_bytes_max },
        };
        unread.finish().map(|()| parsed)
    }
}

/// Returns the hint that explains how to continue at `offset`.
pub(crate) fn skip_hint(partition: i32, offset: i64) -> String {
    format!("To skip to offset {offset}, run ALTER SUBSCRIPTION ... SET (skip_to = '{partition}:{offset}').")
}

fn check_registry(address: &Address, format: Format) -> Result<()> {
    match address.schema_registry.is_some() && format != Format::Avro {
        true => Err(Error::new("22023", "schema_registry applies only to reading with format = avro")),
        false => Ok(()),
    }
}

fn parse_offsets(text: &str) -> Result<Offsets> {
    let parse = |pair: &str| {
        let (partition, offset) = pair.trim().split_once(':')?;
        let (partition, offset): (i32, i64) = (partition.parse().ok()?, offset.parse().ok()?);
        (partition >= 0 && offset >= 0).then_some((partition, offset))
    };
    let offsets: Option<Offsets> = text.split(',').map(parse).collect();
    offsets.ok_or_else(|| invalid_value("skip_to", text).with_hint("The form is partition:offset[,...]."))
}

fn invalid_value(option: &str, value: &str) -> Error {
    Error::new("22023", format!("invalid value for subscription parameter \"{option}\": \"{value}\""))
}

/// The options that have not been interpreted yet.
struct Unread(BTreeMap<String, String>);

impl Unread {
    /// An empty value stands for the default, so that `ALTER SUBSCRIPTION` can reset an option.
    fn take(&mut self, option: &str) -> Option<String> {
        self.0.remove(option).filter(|value| !value.is_empty())
    }

    /// The default is true.
    fn flag(&mut self, option: &str) -> Result<bool> {
        self.take(option).map_or(Ok(true), |value| parse_boolean(option, &value))
    }

    /// The first choice is the default.
    fn choose<T: Copy>(&mut self, option: &str, choices: &[(&str, T)]) -> Result<T> {
        let Some(value) = self.take(option) else { return Ok(choices[0].1) };
        choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(&value)).map(|(_, choice)| *choice).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            invalid_value(option, &value).with_hint(format!("Available values: {}.", names.join(", ")))
        })
    }

    fn finish(self) -> Result<()> {
        let Some(option) = self.0.keys().next() else { return Ok(()) };
        let error = Error::new("42601", format!("unrecognized subscription parameter: \"{option}\""));
        Err(if option == "schema_registry" {
            error.with_hint("It is a parameter of the connection URL.")
        } else {
            error
        })
    }
}
