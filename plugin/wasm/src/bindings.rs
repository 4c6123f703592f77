//! The types that wasmtime generates from the WIT file, and their conversion to and from the SDK's equal types.

use cairn_plugin::messages as sdk;

pub(crate) use self::cairn::plugin::types as wit;

wasmtime::component::bindgen!({ path: "../api/wit", exports: { default: async } });

/// Converts between the two forms of a message.
pub(crate) trait Convert<T> {
    fn convert(self) -> T;
}

macro_rules! unchanged {
    ($($type:ty),*) => {$(
        impl Convert<$type> for $type {
            fn convert(self) -> Self {
                self
            }
        }
    )*};
}

/// Implements both directions for each type, field by field or case by case.
macro_rules! mirrored {
    ($($kind:ident $name:ident $parts:tt)*) => {$(
        mirrored!(@ $kind wit sdk $name $parts);
        mirrored!(@ $kind sdk wit $name $parts);
    )*};
    (@ record $from:ident $to:ident $name:ident { $($field:ident),* }) => {
        impl Convert<$to::$name> for $from::$name {
            fn convert(self) -> $to::$name {
                $to::$name { $($field: self.$field.convert()),* }
            }
        }
    };
    (@ variant $from:ident $to:ident $name:ident { $($case:ident $(($payload:ident))?),* }) => {
        impl Convert<$to::$name> for $from::$name {
            fn convert(self) -> $to::$name {
                match self {
                    $(Self::$case $(($payload))? => $to::$name::$case $(($payload.convert()))?),*
                }
            }
        }
    };
}

unchanged!(bool, u16, u32, u64, i64, f64, String, Vec<u8>);

mirrored! {
    variant Value { Null, Boolean(x), Integer(x), Float(x), Text(x), Bytes(x) }
    record Error { code, message }
    record Statement { sql, params }
    record TableValues { table, values }
    record Scan { table, after, limit }
    record HttpRequest { method, url, headers, body }
    record HttpResponse { status, headers, body }
    variant Target { Any, Leader, Instance(x), Owner(x) }
    record Rpc { service, method, target, payload }
    variant Level { Debug, Info, Warning, Error }
    record Instance { name, tier, is_leader }
    record Trigger { table, operation, is_before, args, columns, old, new }
    variant Request {
        Query(x), Execute(x), Get(x), Put(x), Delete(x), Scan(x), Commit, Config(x), Http(x), Rpc(x), Log(x), Count(x),
        Now, Random, Instance
    }
    variant Event { Call(x), Trigger(x), Check(x), Start, Stop, ConfigChanged, LeaderChanged, Job, Http(x), Rpc(x) }
    variant Reply { Nothing, Value(x), Rows(x), Http(x), Instance(x) }
}

impl<T, S: Convert<T>> Convert<Vec<T>> for Vec<S> {
    fn convert(self) -> Vec<T> {
        self.into_iter().map(S::convert).collect()
    }
}

impl<T, S: Convert<T>> Convert<Option<T>> for Option<S> {
    fn convert(self) -> Option<T> {
        self.map(S::convert)
    }
}

impl<T, U, A: Convert<T>, B: Convert<U>> Convert<(T, U)> for (A, B) {
    fn convert(self) -> (T, U) {
        (self.0.convert(), self.1.convert())
    }
}

impl<T, U, A: Convert<T>, B: Convert<U>> Convert<Result<T, U>> for Result<A, B> {
    fn convert(self) -> Result<T, U> {
        self.map(A::convert).map_err(B::convert)
    }
}
