//! Columns of the operator family and text search catalogs, `pg_shadow` and `pg_group`.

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
    PG_TS_CONFIG = 3602, PG_CATALOG, "pg_ts_config", false => [
        ("oid", OID), ("cfgname", NAME), ("cfgnamespace", OID), ("cfgowner", OID), ("cfgparser", OID),
    ];
    PG_TS_CONFIG_MAP = 3603, PG_CATALOG, "pg_ts_config_map", false => [
        ("mapcfg", OID), ("maptokentype", INT4), ("mapseqno", INT4), ("mapdict", OID),
    ];
    PG_TS_DICT = 3600, PG_CATALOG, "pg_ts_dict", false => [
        ("oid", OID), ("dictname", NAME), ("dictnamespace", OID), ("dictowner", OID), ("dicttemplate", OID),
        ("dictinitoption", TEXT),
    ];
    PG_TS_PARSER = 3601, PG_CATALOG, "pg_ts_parser", false => [
        ("oid", OID), ("prsname", NAME), ("prsnamespace", OID), ("prsstart", REGPROC), ("prstoken", REGPROC),
        ("prsend", REGPROC), ("prsheadline", REGPROC), ("prslextype", REGPROC),
    ];
    PG_TS_TEMPLATE = 3764, PG_CATALOG, "pg_ts_template", false => [
        ("oid", OID), ("tmplname", NAME), ("tmplnamespace", OID), ("tmplinit", REGPROC), ("tmpllexize", REGPROC),
    ];
    PG_SHADOW = 12005, PG_CATALOG, "pg_shadow", true => [
        ("usename", NAME), ("usesysid", OID), ("usecreatedb", BOOL), ("usesuper", BOOL), ("userepl", BOOL),
        ("usebypassrls", BOOL), ("passwd", TEXT), ("valuntil", TIMESTAMPTZ), ("useconfig", TEXT_ARRAY),
    ];
    PG_GROUP = 12010, PG_CATALOG, "pg_group", true => [
        ("groname", NAME), ("grosysid", OID), ("grolist", OID_ARRAY),
    ];
}
