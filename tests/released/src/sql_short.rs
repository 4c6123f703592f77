//! The released public items of `cairn-sql-short`.

items! {
    cairn_sql_short {
        Cell Condition CopyPlan Deferrals Done Due DueCheck ExecContext Flow Limits NotShort PlanOptions RowIds RowSink
        RowView Scratch ShortPlan Stop Why eval_constant lock_named plan sql_error
    }
    cairn_sql_short::apart {
        UniqueKey check_rows merged_twice mixed_nulls no_parent outside_view still_referenced
    }
    cairn_sql_short::ddl {
        DataContext NewValues Place Step Task constant_value
    }
}

methods! {
    cairn_sql_short::Cell {
        into_datum is_null
    }
    cairn_sql_short::Condition {
        is_false new
    }
    cairn_sql_short::CopyPlan {
        columns insert new wants
    }
    cairn_sql_short::Deferrals {
        concern ends_here is_deferred next_due set settled
    }
    cairn_sql_short::DueCheck {
        new step
    }
    cairn_sql_short::RowIds {
        forget new rename
    }
    cairn_sql_short::RowView {
        cell is_empty len to_datums values
    }
    cairn_sql_short::Scratch {
        begin_again goes_on
    }
    cairn_sql_short::ShortPlan {
        can_escalate columns execute execute_with_rows explain finds_by_key is_read_only row_query rows_are_final tables
    }
    cairn_sql_short::apart::UniqueKey {
        all decides depends_on duplicate is_over not_unique of_row oid space
    }
    cairn_sql_short::ddl::Task {
        source step
    }
}
