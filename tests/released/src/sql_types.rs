//! The released public items of `cairn-sql-types`.

items! {
    cairn_sql_types {
        Array Datum Interval Numeric Record SqlError SqlState Type TypeId
    }
    cairn_sql_types::aggregates {
        ANY_FIRST SINGLE_ROW all by_name by_oid
    }
    cairn_sql_types::casts {
        all coerce_length find
    }
    cairn_sql_types::compare {
        HashKey compare compare_floats compare_ordered hash_datum try_compare unpadded
    }
    cairn_sql_types::comparison {
        Comparison KeyValue comparable
    }
    cairn_sql_types::datetime {
        Civil Clock DATE_END DATE_INFINITY DATE_MIN DATE_NEG_INFINITY DAY HOUR Letters MINUTE Offset Rules SECOND Season
        TIMESTAMP_END TIMESTAMP_INFINITY TIMESTAMP_MIN TIMESTAMP_NEG_INFINITY UNIX_EPOCH_DAYS UNIX_EPOCH_SECONDS
        ZoneTable check_date check_timestamp interval_out_of_range interval_text is_infinite is_infinite_date
        timestamp_out_of_range zone_argument zone_argument_at zone_argument_of_local zone_names zone_to_make
    }
    cairn_sql_types::datetime::arith {
        age date_difference date_minus date_plus date_to_timestamp date_to_timestamptz difference interval_minus
        interval_plus interval_to_time justify_days justify_hours justify_interval negate round_micros time_difference
        time_minus time_plus timestamp_minus timestamp_plus timestamp_to_date timestamp_to_time timestamptz_minus
        timestamptz_plus timestamptz_to_date timestamptz_to_time
    }
    cairn_sql_types::datetime::calendar {
        Civil Clock JULIAN_2000 day_of_week days_in_month is_leap iso_day_of_week iso_week iso_week_start join split
    }
    cairn_sql_types::datetime::fields {
        of_date of_interval of_time of_timestamp of_timestamptz of_timetz
    }
    cairn_sql_types::datetime::input {
        date time timestamp timestamptz timetz
    }
    cairn_sql_types::datetime::interval_output {
        interval
    }
    cairn_sql_types::datetime::make {
        date from_epoch interval time timestamp
    }
    cairn_sql_types::datetime::output {
        date time timestamp timestamptz
    }
    cairn_sql_types::datetime::truncate {
        bin interval timestamp timestamptz
    }
    cairn_sql_types::datum {
        Array Datum Interval Record
    }
    cairn_sql_types::encoding {
        Encoding
    }
    cairn_sql_types::error {
        ErrorFields SqlError SqlState
    }
    cairn_sql_types::extension {
        TYPES UNACCENT home_of of_number
    }
    cairn_sql_types::format {
        float4 float8 int4 int8 interval numeric timestamp timestamptz to_date to_number to_timestamp
    }
    cairn_sql_types::functions {
        Missing Parameters all by_name by_oid call is_of_large_objects is_unsupported json_record parameters quote_ident
        quote_literal spread
    }
    cairn_sql_types::functions::array {
        SET_ELEMENT SET_SLICE Subscript build subscript
    }
    cairn_sql_types::functions::comparison {
        of_dissimilar
    }
    cairn_sql_types::functions::domain {
        CHECKED
    }
    cairn_sql_types::functions::json {
        SET_PART
    }
    cairn_sql_types::functions::json::record {
        ELEMENTS MEMBER
    }
    cairn_sql_types::functions::procedure {
        CALL is_call
    }
    cairn_sql_types::functions::record {
        FIELD fields row_type
    }
    cairn_sql_types::functions::row_address {
        ADDRESS CURSOR_PLACES KEY VERSION current_row
    }
    cairn_sql_types::info {
        TypeInfo scalar_types
    }
    cairn_sql_types::io {
        NAME_BYTES_MAX input invalid_syntax output output_string parse_bool receive receive_built_in send send_built_in
        truncate_name utf8
    }
    cairn_sql_types::io::bytes {
        parse parse_escape parse_hex print_escape print_hex
    }
    cairn_sql_types::io::float {
        float4 float8 print4 print8
    }
    cairn_sql_types::io::functions {
        IoFunction all by_name by_oid
    }
    cairn_sql_types::io::int {
        int2 int4 int8 oid plain print
    }
    cairn_sql_types::io::json {
        canonical check compare compare_keys hash print print_string sort_key
    }
    cairn_sql_types::io::uuid {
        parse print
    }
    cairn_sql_types::kernel {
        Aggregate AggregateState Body Cast CastContext CastMethod EvalContext EvalSettings Function Host Nameless
        Operator ScalarFn SetFn TypedFn Volatility
    }
    cairn_sql_types::key {
        KeyColumn decode_key encode_key is_indexable
    }
    cairn_sql_types::large {
        Call Callee LARGE_BYTES check_memory check_shortage elsewhere is_elsewhere set_short
    }
    cairn_sql_types::members {
        Members
    }
    cairn_sql_types::numeric {
        BigDecimal Numeric NumericLimit numeric_modifier
    }
    cairn_sql_types::operators {
        all by_name by_oid exact
    }
    cairn_sql_types::packed {
        has_order is_packed
    }
    cairn_sql_types::packed::geometry {
        Bounds EPSILON Point Shape near same
    }
    cairn_sql_types::packed::network {
        Address parse parse_mac parse_mac8
    }
    cairn_sql_types::password {
        Verifier kept scram
    }
    cairn_sql_types::range {
        Bound Ranges Span types
    }
    cairn_sql_types::resolve {
        Callable Coercion FunctionMatch Gather ResolvedCall ResolvedOperator binary_coercible call_signature can_coerce
        cannot_cast coercion common_type consistent function is_polymorphic length_needed operator operator_among
        substitute
    }
    cairn_sql_types::row {
        Parts RowError RowLayout Stored get_numeric put_numeric
    }
    cairn_sql_types::secret {
        fill
    }
    cairn_sql_types::ty {
        Collated Said Type TypeId
    }
    cairn_sql_types::type_name {
        format_type parse_type_name type_modifier
    }
    cairn_sql_types::type_name::interval_fields {
        ALL ANY_PRECISION DAY HOUR MINUTE MONTH SECOND YEAR
    }
    cairn_sql_types::user {
        Attribute Domain DomainCheck Form Label Labels MARK OBJECT_MAX UserKind UserType is_named lookup marked
        named_types types_of with_names
    }
    cairn_sql_types::zone {
        DateFormat DateOrder DateStyle IntervalStyle Zone
    }
}

methods! {
    cairn_sql_types::Array {
        from_elements
    }
    cairn_sql_types::Datum {
        is_large is_null is_same_as same
    }
    cairn_sql_types::Interval {
        span
    }
    cairn_sql_types::Numeric {
        DIGITS_MAX ONE SCALE_MAX ZERO abs ceil checked_add checked_div checked_mul checked_rem checked_sub coerce
        div_trunc exp floor from_bytes from_f32 from_f64 integer is_infinite is_nan is_negative is_zero ln log log10
        min_scale negate new parse power print receive round scale send signum sqrt to_big to_double to_f32 to_f64
        to_i16 to_i32 to_i64 trim_scale trunc
    }
    cairn_sql_types::SqlError {
        at fields fields_mut state
    }
    cairn_sql_types::SqlState {
        as_str of
    }
    cairn_sql_types::Type {
        collated name new of_domain plain
    }
    cairn_sql_types::TypeId {
        array by_internal_name element extension gathered internal_name is_domain is_enum is_multirange is_range
        is_record is_registered is_users is_vector multirange nests object range sql_name subtype user user_kind
    }
    cairn_sql_types::comparison::KeyValue {
        of
    }
    cairn_sql_types::datetime::Civil {
        day_of_year from_days is_valid to_days
    }
    cairn_sql_types::datetime::Clock {
        from_micros overflows to_micros
    }
    cairn_sql_types::datetime::Letters {
        BYTES_MAX as_str new
    }
    cairn_sql_types::datetime::Rules {
        at parse
    }
    cairn_sql_types::datetime::ZoneTable {
        at name
    }
    cairn_sql_types::encoding::Encoding {
        SQL_ASCII UTF8 decode decode_part encode invalid is_plain is_supported name named number numbered
    }
    cairn_sql_types::functions::Parameters {
        default
    }
    cairn_sql_types::info::TypeInfo {
        input of output receive send
    }
    cairn_sql_types::key::KeyColumn {
        decode encode
    }
    cairn_sql_types::large::Call {
        is_same_as run
    }
    cairn_sql_types::members::Members {
        kind new
    }
    cairn_sql_types::numeric::NumericLimit {
        of
    }
    cairn_sql_types::packed::network::Address {
        abbreviated all covers from_bytes host host_mask network show to_bytes width
    }
    cairn_sql_types::password::Verifier {
        parse
    }
    cairn_sql_types::range::Ranges {
        order
    }
    cairn_sql_types::row::RowLayout {
        column_count decode_all decode_column decode_columns encode int2 int4 int8 is_empty is_null len missing new
        parts patch same_bytes set_missing stored text value
    }
    cairn_sql_types::user::Labels {
        by_rank by_text iter new rank_behind
    }
    cairn_sql_types::user::UserType {
        attributes domain labels
    }
    cairn_sql_types::zone::DateStyle {
        ISO_MDY changed
    }
    cairn_sql_types::zone::IntervalStyle {
        parse
    }
    cairn_sql_types::zone::Zone {
        UTC abbreviation_at fixed is_daylight_at offset_at offset_of_local parse to_local to_utc
    }
}
