//! `CLIENT`. It sees the connections of one instance, and acts only on those that the caller controls.

use std::rc::Rc;

use bytes::Bytes;

use crate::args::{Args, integer, text};
use crate::client::{Client, ReplyMode};
use crate::error::{Result, SYNTAX, ensure, fail};
use crate::keyspace::Keyspace;
use crate::notifications;
use crate::reply::{OK, Reply};
use crate::tracking::{self, Options};

const SUBCOMMANDS: &[&str] = &[
    "CACHING",
    "GETNAME",
    "GETREDIR",
    "ID",
    "INFO",
    "KILL",
    "REPLY",
    "SETNAME",
    "TRACKING",
    "TRACKINGINFO",
    "UNBLOCK",
];
const PREFIXES_MAX: usize = 1024;

pub(super) async fn client(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let client = &db.client;
    match (args.keyword().unwrap_or_default().as_str(), args.rest) {
        ("ID", []) => Ok(client.id.into()),
        ("SETNAME", [name]) => client.set_name(name).map(|()| OK),
        ("GETNAME", []) => Ok(Some(client.name.borrow().clone()).filter(|name| !name.is_empty()).into()),
        ("INFO", []) => Ok(client.describe().into()),
        ("LIST", _) => Ok(select(db, args, false)?.iter().map(|client| client.describe()).collect::<String>().into()),
        ("KILL", [address]) => {
            let killed = kill(db, select(db, Args { rest: &["addr".into(), address.clone()], ..args }, false)?);
            ensure(killed > 0, "No such client").map(|()| OK)
        }
        ("KILL", [_, ..]) => Ok(kill(db, select(db, args, true)?).into()),
        ("UNBLOCK", [_] | [_, _]) => unblock(db, args),
        ("REPLY", [_]) => {
            client.reply_mode.set(match args.keyword().as_deref() {
                Some("ON") => ReplyMode::On,
                Some("SKIP") if client.reply_mode.get() != ReplyMode::Off => ReplyMode::SkipNext,
                Some("OFF" | "SKIP") => ReplyMode::Off,
                _ => return fail(SYNTAX),
            });
            Ok(OK)
        }
        ("TRACKING", [_, ..]) => track(db, args).await,
        ("CACHING", [_]) => caching(client, args.either("YES", "NO")?),
        ("GETREDIR", []) => Ok(redirect(client)),
        ("TRACKINGINFO", []) => Ok(describe_tracking(db)),
        (other, _) => args.bad_subcommand(other, SUBCOMMANDS),
    }
}

/// Returns whether the caller may disturb a user's connections, and read that user's slow commands.
pub(super) fn controls(db: &Keyspace, user: &str) -> bool {
    [user, "default", db.server.options.superuser.as_str()].contains(&db.client.user.borrow().as_str())
}

fn controls_id(db: &Keyspace, id: i64) -> bool {
    db.server.clients.connected.borrow().get(&id).is_some_and(|other| controls(db, &other.user.borrow()))
}

/// Applies the filters of `LIST` or `KILL`.
fn select(db: &Keyspace, mut args: Args<'_>, mut skips_caller: bool) -> Result<Vec<Rc<Client>>> {
    let mut clients: Vec<Rc<Client>> = db.server.clients.connected.borrow().values().cloned().collect();
    while let Some(filter) = args.keyword() {
        let word = args.next()?;
        let value = text(word).into_owned();
        match (filter.as_str(), value.to_ascii_lowercase().as_str()) {
            ("ID", _) => {
                let mut ids: std::collections::BTreeSet<i64> = [integer(word)?].into();
                while args.rest.first().is_some_and(|word| integer(word).is_ok()) {
                    ids.insert(args.integer()?);
                }
                clients.retain(|client| ids.contains(&client.id));
            }
            ("ADDR", _) => clients.retain(|client| client.addresses().0 == value),
            ("LADDR", _) => clients.retain(|client| client.addresses().1 == value),
            ("USER", _) => clients.retain(|client| *client.user.borrow() == value),
            ("TYPE", kind @ ("normal" | "pubsub")) => {
                clients.retain(|client| client.is_subscriber() == (kind == "pubsub"))
            }
            ("TYPE", "master" | "replica" | "slave") => clients.clear(),
            ("TYPE", _) => return fail(format!("Unknown client type '{value}'")),
            ("SKIPME", answer @ ("yes" | "no")) => skips_caller = answer == "yes",
            _ => return fail(SYNTAX),
        }
    }
    clients.retain(|client| !skips_caller || client.id != db.client.id);
    Ok(clients)
}

fn kill(db: &Keyspace, mut clients: Vec<Rc<Client>>) -> usize {
    clients.retain(|client| controls_id(db, client.id));
    clients.iter().for_each(|client| client.closed.notify_one());
    clients.len()
}

fn unblock(db: &Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let id = args.integer()?;
    let reply = match args.keyword().as_deref() {
        None | Some("TIMEOUT") => Reply::NullArray,
        Some("ERROR") => Reply::Error("UNBLOCKED client unblocked via CLIENT UNBLOCK".to_owned()),
        _ => return fail("CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
    };
    Ok((controls_id(db, id) && db.server.waiters.unblock(id, reply)).into())
}

async fn track(db: &Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let is_on = args.either("ON", "OFF")?;
    let options = tracking_options(args, db.client.tracking.borrow().as_ref().filter(|_| is_on))?;
    ensure(options.redirect.is_none_or(|id| controls_id(db, id)), "The client ID you want redirect to does not exist")?;
    if is_on {
        notifications::wait_until_listening(&db.server).await?;
        tracking::watch_sql_writes(&db.server).await?;
    }
    tracking::configure(&db.server, &db.client, is_on.then_some(options));
    db.server.subscriptions.presence.wait_for_peers().await;
    Ok(OK)
}

fn tracking_options(mut args: Args<'_>, old: Option<&Options>) -> Result<Options> {
    let (mut options, mut is_broadcast) = (Options::default(), false);
    while let Some(option) = args.keyword() {
        match option.as_str() {
            "REDIRECT" if options.redirect.is_none() => options.redirect = Some(args.integer()?),
            "PREFIX" => options.prefixes.push(Bytes::copy_from_slice(args.next()?)),
            "BCAST" => is_broadcast = true,
            "OPTIN" => options.is_opt_in = true,
            "OPTOUT" => options.is_opt_out = true,
            "NOLOOP" => options.skips_own_writes = true,
            _ => return fail(SYNTAX),
        }
    }
    let Options { is_opt_in, is_opt_out, ref mut prefixes, .. } = options;
    ensure(is_broadcast || prefixes.is_empty(), "PREFIX option requires BCAST mode to be enabled")?;
    ensure(!(is_broadcast && (is_opt_in || is_opt_out)), "OPTIN and OPTOUT are not compatible with BCAST")?;
    ensure(!(is_opt_in && is_opt_out), "You can't use both OPTIN and OPTOUT")?;
    let added = prefixes.len();
    if let Some(old) = old {
        let switches =
            old.prefixes.is_empty() == is_broadcast || old.is_opt_in && is_opt_out || old.is_opt_out && is_opt_in;
        ensure(!switches, "You can't switch the mode before disabling tracking for this client")?;
        prefixes.extend_from_slice(&old.prefixes);
    }
    ensure(prefixes.len() <= PREFIXES_MAX, "a client can track at most 1024 prefixes")?;
    for (index, prefix) in prefixes[..added].iter().enumerate() {
        if let Some(other) =
            prefixes[index + 1..].iter().find(|other| other.starts_with(prefix) || prefix.starts_with(other))
        {
            return fail(format!("Prefix '{}' overlaps with the prefix '{}'", text(prefix), text(other)));
        }
    }
    if is_broadcast && added == 0 {
        *prefixes = vec![Bytes::new()];
    }
    Ok(options)
}

fn caching(client: &Client, caches: bool) -> Result<Reply> {
    match client.tracking.borrow_mut().as_mut() {
        Some(options) if caches && options.is_opt_in || !caches && options.is_opt_out => options.has_exception = true,
        _ if caches => return fail("CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."),
        _ => return fail("CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."),
    }
    Ok(OK)
}

fn redirect(client: &Client) -> Reply {
    Reply::Integer(client.tracking.borrow().as_ref().map_or(-1, |options| options.redirect.unwrap_or(0)))
}

fn describe_tracking(db: &Keyspace) -> Reply {
    let options = db.client.tracking.borrow().clone();
    let (state, options) = (if options.is_some() { "on" } else { "off" }, options.unwrap_or_default());
    let flags = [
        (state, true),
        ("bcast", !options.prefixes.is_empty()),
        ("optin", options.is_opt_in),
        ("optout", options.is_opt_out),
        (if options.is_opt_in { "caching-yes" } else { "caching-no" }, options.has_exception),
        ("noloop", options.skips_own_writes),
        ("broken_redirect", options.redirect.is_some_and(|id| !controls_id(db, id))),
    ];
    Reply::map([
        ("flags", Reply::Set(flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name.into()).collect())),
        ("redirect", redirect(&db.client)),
        ("prefixes", Reply::array(options.prefixes)),
    ])
}
