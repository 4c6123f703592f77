//! The notification channels and advisory locks of the Redis and CQL protocols. Unlike others, they need a privilege,
//! because they carry messages and can block writers or DDL. `docs/formats/redis.md` and `cql.md` list them.

use cairn_sql_catalog::role::Identity;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_types::Datum;

use crate::auth::parameters::{Checked, denied};

const ROLE: &str = "redis_user";
const CHANNELS: [&str; 4] = ["redis_changed", "redis_events", "redis_messages", "redis_ready"];
/// `hashtext('redis')`, the first key of the locks.
const LOCK_CLASS: i32 = 104_388_036;
/// The second key of the lock that clients take. The other two belong to the server's own sessions.
const WRITERS_LOCK: i32 = 2;
/// `hashtext('cql')`, the first key of the lock under which CQL's DDL commits.
const CQL_LOCK_CLASS: i32 = 1_600_730_531;

fn is_member(who: &Identity, shared: &Shared) -> bool {
    who.superuser || shared.role(ROLE).is_some_and(|role| who.has(role.oid()))
}

/// Fails with 42501 if the role may not listen on or notify the channel.
pub fn check_channel(who: &Identity, shared: &Shared, channel: &str) -> Checked {
    match CHANNELS.contains(&channel) && !is_member(who, shared) {
        true => Err(denied(format!("permission denied for channel \"{channel}\""))
            .detail(format!("It is reserved for the role {ROLE}."))),
        false => Ok(()),
    }
}

/// Fails with 42501 if a call by `who`, who is not a superuser, uses a channel or a lock that it may not.
pub(crate) fn check_call(who: &Identity, shared: &Shared, function: &str, args: &[Datum]) -> Checked {
    match args {
        [Datum::Text(channel), _] if function == "pg_notify" => check_channel(who, shared, channel),
        [Datum::Int4(LOCK_CLASS), Datum::Int4(lock @ 1..=3)] if function.contains("_advisory_") => {
            match *lock == WRITERS_LOCK && is_member(who, shared) {
                true => Ok(()),
                false => {
                    Err(denied("permission denied for advisory lock").detail("It is reserved for the Redis protocol."))
                }
            }
        }
        [Datum::Int4(CQL_LOCK_CLASS), Datum::Int4(1)] if function.contains("_advisory_") => {
            Err(denied("permission denied for advisory lock").detail("It is reserved for the CQL protocol."))
        }
        _ => Ok(()),
    }
}
