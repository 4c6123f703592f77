//! Every command with its arity, flags and handler. A command without flags runs at most one query.

use super::algebra::Operation::{Difference, Intersection, Union};
use super::algebra::Output;
use super::expiry::Unit::{Milliseconds, Seconds, UnixMilliseconds, UnixSeconds};
use super::ranges::By;
use super::*;
use crate::keyspace::Kind::{Hash, List, Set, SortedSet, Stream};
use crate::pubsub::Scope;
use crate::store::End::{Head, Tail};

macro_rules! commands {
    ($($group:ident { $($name:literal, $arity:literal, [$($flag:ident),*], $module:ident::$handler:ident($($extra:expr),*);)* })*) => {
        pub(super) static COMMANDS: &[Command] = &[$($(Command {
            name: $name,
            arity: $arity,
            flags: 0 $(| $flag)*,
            group: stringify!($group),
            handler: |db, args| Box::pin($module::$handler(db, args $(, $extra)*)),
        },)*)*];
    };
}

commands! {
    string {
        "append", 3, [GROW], strings::append();
        "decr", 2, [GROW], strings::increment(-1);
        "decrby", 3, [GROW], strings::increment(-1);
        "get", 2, [], strings::get();
        "getdel", 2, [WRITE], strings::getdel();
        "getex", -2, [WRITE], strings::getex();
        "getrange", 4, [], strings::getrange();
        "getset", 3, [GROW], strings::set();
        "incr", 2, [GROW], strings::increment(1);
        "incrby", 3, [GROW], strings::increment(1);
        "incrbyfloat", 3, [GROW], strings::incrbyfloat();
        "lcs", -3, [READ, ALONE], lcs::lcs();
        "mget", -2, [READ], strings::mget();
        "mset", -3, [GROW], strings::mset();
        "msetnx", -3, [GROW], strings::msetnx();
        "psetex", 4, [GROW], strings::set();
        "set", -3, [GROW], strings::set();
        "setex", 4, [GROW], strings::set();
        "setnx", 3, [GROW], strings::msetnx();
        "setrange", 4, [GROW], strings::setrange();
        "strlen", 2, [], strings::strlen();
        "substr", 4, [], strings::getrange();
    }
    bitmap {
        "bitcount", -2, [], bits::bitcount();
        "bitfield", -2, [GROW], bits::bitfield();
        "bitfield_ro", -2, [], bits::bitfield();
        "bitop", -4, [GROW, ALONE], bits::bitop();
        "bitpos", -3, [], bits::bitpos();
        "getbit", 3, [], bits::single();
        "setbit", 4, [GROW], bits::single();
    }
    hyperloglog {
        "pfadd", -2, [GROW], hyperloglog::pfadd();
        "pfcount", -2, [READ], hyperloglog::pfcount();
        "pfmerge", -2, [GROW], hyperloglog::pfmerge();
    }
    keyspace {
        "copy", -3, [GROW, ALONE], keys::copy();
        "dbsize", 1, [ALONE], keys::dbsize();
        "del", -2, [WRITE], keys::del();
        "dump", 2, [READ, ALONE], dump::dump();
        "exists", -2, [READ], keys::exists();
        "expire", -3, [WRITE], expiry::expire(Seconds);
        "expireat", -3, [WRITE], expiry::expire(UnixSeconds);
        "expiretime", 2, [], expiry::ttl(UnixSeconds);
        "flushall", -1, [WRITE, ALONE], keys::flush();
        "flushdb", -1, [WRITE, ALONE], keys::flush();
        "keys", 2, [READ, ALONE], scan::keys();
        "move", 3, [WRITE, ALONE], keys::move_key();
        "object", -2, [READ], introspection::object();
        "persist", 2, [WRITE], expiry::persist();
        "pexpire", -3, [WRITE], expiry::expire(Milliseconds);
        "pexpireat", -3, [WRITE], expiry::expire(UnixMilliseconds);
        "pexpiretime", 2, [], expiry::ttl(UnixMilliseconds);
        "pttl", 2, [], expiry::ttl(Milliseconds);
        "randomkey", 1, [READ, ALONE], keys::randomkey();
        "rename", 3, [WRITE], keys::rename();
        "renamenx", 3, [WRITE], keys::rename();
        "restore", -4, [GROW, ALONE], dump::restore();
        "scan", -2, [ALONE], scan::scan();
        "sort", -2, [GROW, ALONE], sort::sort();
        "sort_ro", -2, [READ, ALONE], sort::sort();
        "swapdb", 3, [WRITE, ALONE], keys::swapdb();
        "touch", -2, [READ], keys::exists();
        "ttl", 2, [], expiry::ttl(Seconds);
        "type", 2, [], keys::type_name();
        "unlink", -2, [WRITE], keys::del();
    }
    hash {
        "hdel", -3, [WRITE], members::remove(Hash);
        "hexists", 3, [READ], members::get(Hash, |value| value.is_some().into());
        "hget", 3, [READ], members::get(Hash, hashes::value);
        "hgetall", 2, [READ], members::list(Hash, |member| [member.name, member.value], Reply::Map);
        "hincrby", 4, [GROW], hashes::hincrby();
        "hincrbyfloat", 4, [GROW], hashes::hincrbyfloat();
        "hkeys", 2, [READ], members::list(Hash, |member| [member.name], Reply::Array);
        "hlen", 2, [], members::count(Hash);
        "hmget", -3, [READ], members::get_many(Hash, hashes::value);
        "hmset", -4, [GROW], hashes::hset();
        "hrandfield", -2, [READ], members::random(Hash);
        "hscan", -3, [READ], scan::scan_members(Hash);
        "hset", -4, [GROW], hashes::hset();
        "hsetnx", 4, [GROW], hashes::hsetnx();
        "hstrlen", 3, [READ], members::get(Hash, hashes::value_length);
        "hvals", 2, [READ], members::list(Hash, |member| [member.value], Reply::Array);
    }
    list {
        "blmove", 6, [GROW, ALONE], lists::lmove();
        "blmpop", -5, [WRITE, ALONE], lists::lmpop();
        "blpop", -3, [WRITE, ALONE], lists::blocking_pop(Head);
        "brpop", -3, [WRITE, ALONE], lists::blocking_pop(Tail);
        "brpoplpush", 4, [GROW, ALONE], lists::lmove();
        "lindex", 3, [READ], lists::lindex();
        "linsert", 5, [GROW], lists::linsert();
        "llen", 2, [], members::count(List);
        "lmove", 5, [GROW], lists::lmove();
        "lmpop", -4, [WRITE], lists::lmpop();
        "lpop", -2, [WRITE], lists::pop(Head);
        "lpos", -3, [READ], lists::lpos();
        "lpush", -3, [GROW], lists::push(Head);
        "lpushx", -3, [GROW], lists::push_if_exists(Head);
        "lrange", 4, [READ], lists::lrange();
        "lrem", 4, [WRITE], lists::lrem();
        "lset", 4, [GROW], lists::lset();
        "ltrim", 4, [WRITE], lists::ltrim();
        "rpop", -2, [WRITE], lists::pop(Tail);
        "rpoplpush", 3, [GROW], lists::lmove();
        "rpush", -3, [GROW], lists::push(Tail);
        "rpushx", -3, [GROW], lists::push_if_exists(Tail);
    }
    set {
        "sadd", -3, [GROW], sets::sadd();
        "scard", 2, [], members::count(Set);
        "sdiff", -2, [READ], algebra::combine(Set, Difference, Output::Members);
        "sdiffstore", -3, [GROW], algebra::combine(Set, Difference, Output::Store);
        "sinter", -2, [READ], algebra::combine(Set, Intersection, Output::Members);
        "sintercard", -3, [READ], algebra::combine(Set, Intersection, Output::Count);
        "sinterstore", -3, [GROW], algebra::combine(Set, Intersection, Output::Store);
        "sismember", 3, [READ], members::get(Set, |member| member.is_some().into());
        "smembers", 2, [READ], members::list(Set, |member| [member.name], Reply::Set);
        "smismember", -3, [READ], members::get_many(Set, |member| member.is_some().into());
        "smove", 4, [WRITE], sets::smove();
        "spop", -2, [WRITE], sets::spop();
        "srandmember", -2, [READ], members::random(Set);
        "srem", -3, [WRITE], members::remove(Set);
        "sscan", -3, [READ], scan::scan_members(Set);
        "sunion", -2, [READ], algebra::combine(Set, Union, Output::Members);
        "sunionstore", -3, [GROW], algebra::combine(Set, Union, Output::Store);
    }
    sortedset {
        "bzmpop", -5, [WRITE, ALONE], sorted_sets::zmpop();
        "bzpopmax", -3, [WRITE, ALONE], sorted_sets::blocking_pop(Tail);
        "bzpopmin", -3, [WRITE, ALONE], sorted_sets::blocking_pop(Head);
        "zadd", -4, [GROW], sorted_sets::zadd();
        "zcard", 2, [], members::count(SortedSet);
        "zcount", 4, [READ], ranges::count(By::Score);
        "zdiff", -3, [READ], algebra::combine(SortedSet, Difference, Output::Members);
        "zdiffstore", -4, [GROW], algebra::combine(SortedSet, Difference, Output::Store);
        "zincrby", 4, [GROW], sorted_sets::zadd();
        "zinter", -3, [READ], algebra::combine(SortedSet, Intersection, Output::Members);
        "zintercard", -3, [READ], algebra::combine(SortedSet, Intersection, Output::Count);
        "zinterstore", -4, [GROW], algebra::combine(SortedSet, Intersection, Output::Store);
        "zlexcount", 4, [READ], ranges::count(By::Member);
        "zmpop", -4, [WRITE], sorted_sets::zmpop();
        "zmscore", -3, [READ], members::get_many(SortedSet, sorted_sets::score);
        "zpopmax", -2, [WRITE], sorted_sets::pop(Tail);
        "zpopmin", -2, [WRITE], sorted_sets::pop(Head);
        "zrandmember", -2, [READ], members::random(SortedSet);
        "zrange", -4, [READ], ranges::range(None, None);
        "zrangebylex", -4, [READ], ranges::range(Some(By::Member), Some(Head));
        "zrangebyscore", -4, [READ], ranges::range(Some(By::Score), Some(Head));
        "zrangestore", -5, [GROW], ranges::range(None, None);
        "zrank", 3, [READ], sorted_sets::rank(Head);
        "zrem", -3, [WRITE], members::remove(SortedSet);
        "zremrangebylex", 4, [WRITE], ranges::remove(By::Member);
        "zremrangebyrank", 4, [WRITE], ranges::remove(By::Rank);
        "zremrangebyscore", 4, [WRITE], ranges::remove(By::Score);
        "zrevrange", -4, [READ], ranges::range(Some(By::Rank), Some(Tail));
        "zrevrangebylex", -4, [READ], ranges::range(Some(By::Member), Some(Tail));
        "zrevrangebyscore", -4, [READ], ranges::range(Some(By::Score), Some(Tail));
        "zrevrank", 3, [READ], sorted_sets::rank(Tail);
        "zscan", -3, [READ], scan::scan_members(SortedSet);
        "zscore", 3, [READ], members::get(SortedSet, sorted_sets::score);
        "zunion", -3, [READ], algebra::combine(SortedSet, Union, Output::Members);
        "zunionstore", -4, [GROW], algebra::combine(SortedSet, Union, Output::Store);
    }
    geo {
        "geoadd", -5, [GROW], geo::geoadd();
        "geodist", -4, [READ], geo::geodist();
        "geohash", -2, [READ], members::get_many(SortedSet, geo::hash);
        "geopos", -2, [READ], members::get_many(SortedSet, geo::position);
        "georadius", -6, [GROW], geo::search();
        "georadius_ro", -6, [READ], geo::search();
        "georadiusbymember", -5, [GROW], geo::search();
        "georadiusbymember_ro", -5, [READ], geo::search();
        "geosearch", -7, [READ], geo::search();
        "geosearchstore", -8, [GROW], geo::search();
    }
    stream {
        "xack", -4, [WRITE], claims::xack();
        "xadd", -5, [GROW], streams::xadd();
        "xautoclaim", -6, [WRITE], claims::xautoclaim();
        "xclaim", -6, [WRITE], claims::xclaim();
        "xdel", -3, [WRITE], streams::xdel();
        "xgroup", -2, [WRITE], groups::xgroup();
        "xinfo", -2, [READ], stream_info::xinfo();
        "xlen", 2, [], members::count(Stream);
        "xpending", -3, [READ], claims::xpending();
        "xrange", -4, [READ], stream_reads::xrange(Head);
        "xread", -4, [READ, ALONE], stream_reads::xread();
        "xreadgroup", -7, [WRITE, ALONE], stream_reads::xread();
        "xrevrange", -4, [READ], stream_reads::xrange(Tail);
        "xsetid", -3, [WRITE], streams::xsetid();
        "xtrim", -4, [WRITE], streams::xtrim();
    }
    pubsub {
        "psubscribe", -2, [CONNECTION], admin::of_connection();
        "publish", 3, [WRITE], publishing::publish(Scope::Channel);
        "pubsub", -2, [], publishing::pubsub();
        "punsubscribe", -1, [CONNECTION], admin::of_connection();
        "spublish", 3, [WRITE], publishing::publish(Scope::Shard);
        "ssubscribe", -2, [CONNECTION], admin::of_connection();
        "subscribe", -2, [CONNECTION], admin::of_connection();
        "sunsubscribe", -1, [CONNECTION], admin::of_connection();
        "unsubscribe", -1, [CONNECTION], admin::of_connection();
    }
    scripting {
        "eval", -3, [WRITE, NO_SCRIPT], scripting::eval();
        "eval_ro", -3, [READ, NO_SCRIPT], scripting::eval();
        "evalsha", -3, [WRITE, NO_SCRIPT], scripting::eval();
        "evalsha_ro", -3, [READ, NO_SCRIPT], scripting::eval();
        "fcall", -3, [WRITE, NO_SCRIPT], functions::fcall();
        "fcall_ro", -3, [READ, NO_SCRIPT], functions::fcall();
        "function", -2, [WRITE, NO_SCRIPT], functions::function();
        "script", -2, [NO_SCRIPT], scripting::script();
    }
    transaction {
        "discard", 1, [CONNECTION], admin::of_connection();
        "exec", 1, [CONNECTION], admin::of_connection();
        "multi", 1, [CONNECTION], admin::of_connection();
        "unwatch", 1, [CONNECTION], admin::of_connection();
        "watch", -2, [CONNECTION], admin::of_connection();
    }
    connection {
        "asking", 1, [NO_SCRIPT], topology::routing_mode();
        "auth", -2, [CONNECTION], admin::of_connection();
        "client", -2, [NO_SCRIPT], clients::client();
        "command", -1, [], introspection::command();
        "echo", 2, [], admin::ping();
        "hello", -1, [CONNECTION], admin::of_connection();
        "ping", -1, [], admin::ping();
        "quit", -1, [CONNECTION], admin::of_connection();
        "readonly", 1, [NO_SCRIPT], topology::routing_mode();
        "readwrite", 1, [NO_SCRIPT], topology::routing_mode();
        "reset", 1, [CONNECTION], admin::of_connection();
        "select", 2, [ALONE], keys::select();
        "wait", 3, [NO_SCRIPT], admin::wait();
    }
    admin {
        "cluster", -2, [NO_SCRIPT], topology::cluster();
        "config", -2, [WRITE, NO_SCRIPT], admin::config();
        "info", -1, [READ, ALONE], info::info();
        "latency", -2, [], introspection::latency();
        "memory", -2, [READ], introspection::memory();
        "role", 1, [], admin::role();
        "slowlog", -2, [ALONE], introspection::slowlog();
        "time", 1, [], admin::time();
    }
}

/// The other commands of Redis 7.0.
pub(super) const UNSUPPORTED: &str = "acl bgrewriteaof bgsave debug failover lastsave lolwut migrate module \
    monitor pfdebug pfselftest psync replconf replicaof save shutdown slaveof sync";
