//! Large object functions, which the session implements.

use crate::functions::declare::functions;
use crate::kernel::Body;

const HOST: Body = Body::Host;

/// Returns whether the name is that of a large object function.
pub fn is_of_large_objects(name: &str) -> bool {
    name.starts_with("lo_") || name == "loread" || name == "lowrite"
}

functions! {
    715 lo_create(OID) -> OID [volatile] = HOST;
    764 lo_import(TEXT) -> OID [volatile] = HOST;
    767 lo_import(TEXT, OID) -> OID [volatile] = HOST;
    765 lo_export(OID, TEXT) -> INT4 [volatile] = HOST;
    952 lo_open(OID, INT4) -> INT4 [volatile] = HOST;
    953 lo_close(INT4) -> INT4 [volatile] = HOST;
    954 loread(INT4, INT4) -> BYTEA [volatile] = HOST;
    955 lowrite(INT4, BYTEA) -> INT4 [volatile] = HOST;
    956 lo_lseek(INT4, INT4, INT4) -> INT4 [volatile] = HOST;
    957 lo_creat(INT4) -> OID [volatile] = HOST;
    958 lo_tell(INT4) -> INT4 [volatile] = HOST;
    964 lo_unlink(OID) -> INT4 [volatile] = HOST;
    1004 lo_truncate(INT4, INT4) -> INT4 [volatile] = HOST;
    3170 lo_lseek64(INT4, INT8, INT4) -> INT8 [volatile] = HOST;
    3171 lo_tell64(INT4) -> INT8 [volatile] = HOST;
    3172 lo_truncate64(INT4, INT8) -> INT4 [volatile] = HOST;
    3457 lo_from_bytea(OID, BYTEA) -> OID [volatile] = HOST;
    3458 lo_get(OID) -> BYTEA [volatile] = HOST;
    3459 lo_get(OID, INT8, INT4) -> BYTEA [volatile] = HOST;
    3460 lo_put(OID, INT8, BYTEA) -> VOID [volatile] = HOST;
}
