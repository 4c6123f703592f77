//! Columns of the operator family catalogs, `pg_shadow` and `pg_group`.

use super::*;

definitions! {
    PG_AMOP = 2602, PG_CATALOG, "pg_amop", false => [
        ("oid", OID), ("amopfamily", OID), ("amoplefttype", OID), ("amoprighttype", OID), ("amopstrategy", INT2),
        ("amoppurpose", CHAR), ("amopopr", OID), ("amopmethod", OID), ("amopsortfamily", OID),
    ];
    PG_AMPROC = 2603, PG_CATALOG, "pg_amproc", false => [
        ("oid", OID), ("amprocfamily", OID), ("amproclefttype", OID), ("amprocrighttype", OID), ("amprocnum", INT2),
        ("amproc", REGPROC),
    ];
    PG_OPFAMILY = 2753, PG_CATALOG, "pg_opfamily", false => [
        ("oid", OID), ("opfmethod", OID), ("opfname", NAME), ("opfnamespace", OID), ("opfowner", OID),
    ];
    PG_SHADOW = 12005, PG_CATALOG, "pg_shadow", true => [
        ("usename", NAME), ("usesysid", OID), ("usecreatedb", BOOL), ("usesuper", BOOL), ("userepl", BOOL),
        ("usebypassrls", BOOL), ("passwd", TEXT), ("valuntil", TIMESTAMPTZ), ("useconfig", TEXT_ARRAY),
    ];
    PG_GROUP = 12010, PG_CATALOG, "pg_group", true => [
        ("groname", NAME), ("grosysid", OID), ("grolist", OID_ARRAY),
    ];
}
