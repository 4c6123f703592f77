//! The released public items of `cairn-sql-analytics`.

items! {
    cairn_sql_analytics {
        Actual Analytics AnalyticsConfig CopyLimits Input Measured Parallel PlanLine PreparedQuery Progress Rows Spool
        Threads start_detached
    }
}

methods! {
    cairn_sql_analytics::Analytics {
        answers explain new prepare run running spool wants_time with_budget with_share without_threads
    }
    cairn_sql_analytics::CopyLimits {
        of_memory
    }
    cairn_sql_analytics::Measured {
        lines
    }
    cairn_sql_analytics::PreparedQuery {
        plans_made
    }
    cairn_sql_analytics::Progress {
        rows
    }
    cairn_sql_analytics::Spool {
        get is_empty len push recent
    }
    cairn_sql_analytics::Threads {
        of_machine
    }
}
