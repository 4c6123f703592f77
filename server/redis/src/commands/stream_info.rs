//! `XINFO`, and the whole state of a stream for `DUMP`.

use bytes::Bytes;

use super::groups::{Group, Pending, missing_in_stream};
use super::stream_id::{self, StreamId};
use super::streams::{Stream, entry_reply};
use crate::args::Args;
use crate::error::{Result, fail};
use crate::keyspace::Keyspace;
use crate::reply::Reply;
use crate::sql::Row;
use crate::store::End;
use crate::store::stored_key;

const ALL_IDS: (StreamId, StreamId) = (0, StreamId::MAX);

struct Consumer {
    name: Bytes,
    seen_at: i64,
    pending_count: i64,
}

async fn groups(db: &mut Keyspace, key: &Bytes) -> Result<Vec<Group>> {
    let mut groups = Vec::new();
    for row in
        db.sql.query("SELECT group_name FROM @.stream_group WHERE key = $1 ORDER BY 1", &[&*stored_key(key)]).await?
    {
        groups.extend(Group::find(db, key, &row.bytes(0)).await?);
    }
    Ok(groups)
}

async fn consumers(db: &mut Keyspace, group: &Group) -> Result<Vec<Consumer>> {
    let sql = "SELECT consumer, seen_at, \
               (SELECT count(*) FROM @.stream_pending WHERE key = $1 AND group_name = $2 AND consumer = c.consumer) \
               FROM @.stream_consumer c WHERE key = $1 AND group_name = $2 ORDER BY consumer";
    let consumer =
        |row: &Row| Consumer { name: row.bytes(0), seen_at: row.time(1).unwrap_or(0), pending_count: row.integer(2) };
    Ok(db.sql.query(sql, &group.params(&[])).await?.iter().map(consumer).collect())
}

pub(super) async fn xinfo(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let subject = args.keyword().unwrap_or_default();
    if !matches!((subject.as_str(), args.rest.len()), ("STREAM", 1..) | ("GROUPS", 1) | ("CONSUMERS", 2)) {
        return args.bad_subcommand(&subject, &["STREAM", "GROUPS", "CONSUMERS"]);
    }
    let key = args.next()?;
    let Some(stream) = Stream::find(db, key).await? else { return fail("no such key") };
    match subject.as_str() {
        "STREAM" => {
            let is_full = args.accept("FULL");
            let count = if is_full && args.accept("COUNT") { args.integer()? } else { -1 };
            args.end()?;
            let limit = match count {
                ..0 => 10,
                0 => i64::MAX,
                _ => count,
            };
            describe_stream(db, &stream, is_full.then_some(limit)).await
        }
        "GROUPS" => describe_groups(db, &stream, None).await,
        _ => {
            let name = args.next()?;
            let group = Group::find(db, key, name).await?.ok_or_else(|| missing_in_stream(key, name))?;
            Ok(Reply::array(consumers(db, &group).await?.into_iter().map(
                |Consumer { name, seen_at, pending_count }| {
                    Reply::map([
                        ("name", name.into()),
                        ("pending", pending_count.into()),
                        ("idle", (db.now() - seen_at).max(0).into()),
                    ])
                },
            )))
        }
    }
}

/// With `full`, the reply has up to that many entries in each list.
async fn describe_stream(db: &mut Keyspace, stream: &Stream, full: Option<i64>) -> Result<Reply> {
    let mut fields = vec![
        ("length", Reply::Integer(stream.entry.count)),
        // Some clients read the fields by position, so these two are present although there is no such tree.
        ("radix-tree-keys", Reply::Integer(0)),
        ("radix-tree-nodes", Reply::Integer(0)),
        ("last-generated-id", stream_id::format(stream.last_id).into()),
        ("max-deleted-entry-id", stream_id::format(stream.max_deleted_id).into()),
        ("entries-added", Reply::Integer(stream.entries_added as i64)),
        ("recorded-first-entry-id", stream_id::format(stream.first_id(db).await?).into()),
    ];
    if let Some(limit) = full {
        fields
            .push(("entries", Reply::array(stream.read(db, ALL_IDS, End::Head, limit).await?.iter().map(entry_reply))));
        fields.push(("groups", describe_groups(db, stream, full).await?));
    } else {
        fields.push(("groups", groups(db, &stream.entry.key).await?.len().into()));
        for (name, end) in [("first-entry", End::Head), ("last-entry", End::Tail)] {
            fields.push((name, stream.edge(db, end).await?.as_ref().map(entry_reply).into()));
        }
    }
    Ok(Reply::map(fields))
}

async fn describe_groups(db: &mut Keyspace, stream: &Stream, full: Option<i64>) -> Result<Reply> {
    let (first_id, mut replies) = (stream.first_id(db).await?, Vec::new());
    for group in groups(db, &stream.entry.key).await? {
        let consumers = consumers(db, &group).await?;
        let pending_count = Reply::Integer(consumers.iter().map(|consumer| consumer.pending_count).sum());
        let read = stream.entries_up_to(group.last_id, first_id, group.entries_read);
        let mut fields = vec![("name", Reply::from(&group.name))];
        if full.is_none() {
            fields.extend([("consumers", Reply::from(consumers.len())), ("pending", pending_count.clone())]);
        }
        fields.push(("last-delivered-id", stream_id::format(group.last_id).into()));
        fields.push(("entries-read", group.entries_read.into()));
        fields.push(("lag", read.map(|read| (stream.entries_added as i64).saturating_sub(read)).into()));
        if let Some(limit) = full {
            let mut described = Vec::new();
            for Consumer { name, seen_at, pending_count } in consumers {
                let pending = describe_pending(db, &group, Some(&name), limit).await?;
                described.push(Reply::map([
                    ("name", name.into()),
                    ("seen-time", seen_at.into()),
                    ("pel-count", pending_count.into()),
                    ("pending", pending),
                ]));
            }
            let pending = describe_pending(db, &group, None, limit).await?;
            fields.extend([("pel-count", pending_count), ("pending", pending), ("consumers", Reply::Array(described))]);
        }
        replies.push(Reply::map(fields));
    }
    Ok(Reply::Array(replies))
}

async fn describe_pending(db: &mut Keyspace, group: &Group, owner: Option<&Bytes>, limit: i64) -> Result<Reply> {
    Ok(Reply::array(group.pending(db, ALL_IDS, owner, 0, limit).await?.into_iter().map(|pending| {
        let mut parts = vec![Reply::Bulk(stream_id::format(pending.id))];
        parts.extend(owner.is_none().then_some(Reply::Bulk(pending.consumer)));
        parts.extend([pending.delivered_at, pending.deliveries].map(Reply::Integer));
        Reply::Array(parts)
    })))
}

pub(super) async fn export(db: &mut Keyspace, stream: Stream) -> Result<cairn_rdb::Stream> {
    let Stream { entry, last_id, max_deleted_id, entries_added } = stream;
    let entries = entry.all(db).await?.iter().map(|member| (member.id(), member.fields())).collect();
    let mut exported = Vec::new();
    for group in groups(db, &entry.key).await? {
        let mut members = Vec::new();
        for Consumer { name, seen_at, .. } in consumers(db, &group).await? {
            let convert =
                |Pending { id, delivered_at, deliveries, .. }| cairn_rdb::Pending { id, delivered_at, deliveries };
            let pending =
                group.pending(db, ALL_IDS, Some(&name), 0, i64::MAX).await?.into_iter().map(convert).collect();
            members.push(cairn_rdb::Consumer { name, seen_at, pending });
        }
        let Group { name, last_id, entries_read, .. } = group;
        exported.push(cairn_rdb::Group { name, last_id, entries_read: entries_read.unwrap_or(-1), consumers: members });
    }
    Ok(cairn_rdb::Stream { entries, last_id, max_deleted_id, entries_added: entries_added as i64, groups: exported })
}
