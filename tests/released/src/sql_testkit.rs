//! The released public items of `cairn-sql-testkit`.

items! {
    cairn_sql_testkit {
        Answer Collect ENGINE NewKey NewTable NoHost World settings
    }
}

methods! {
    cairn_sql_testkit::World {
        begin bind commit error execute execute_rows explain find new not_short over rows run run_with sql step table
    }
}
