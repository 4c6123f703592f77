//! The released public items of `cairn-sql-protocol`.

items! {
    cairn_sql_protocol::backend {
        BIND_COMPLETE CLOSE_COMPLETE COPY_DONE ColumnDescription EMPTY_QUERY NO_DATA PARSE_COMPLETE PORTAL_SUSPENDED
        TransactionStatus authentication bare command_complete copy_data copy_response error function_call_response
        key_data message negotiate notice notification parameter_description parameter_status ready row_description text
    }
    cairn_sql_protocol::copy {
        Field LineReader write_line
    }
    cairn_sql_protocol::copy::binary {
        BadRow RowReader write_head write_row write_tail
    }
    cairn_sql_protocol::frontend {
        Bind Field Fields Frame Frontend FunctionCall GSS_REQUEST MESSAGE_BYTES_MAX ProtocolError
        SMALL_MESSAGE_BYTES_MAX STARTUP_BYTES_MAX Startup TLS_REQUEST Values announced next sasl_initial startup
    }
}

methods! {
    cairn_sql_protocol::copy::LineReader {
        line new next place push text
    }
    cairn_sql_protocol::copy::binary::RowReader {
        next push row
    }
    cairn_sql_protocol::frontend::Frame {
        body decode is_extended to_message with_body
    }
    cairn_sql_protocol::frontend::ProtocolError {
        state
    }
    cairn_sql_protocol::frontend::Values {
        is_empty len
    }
}
