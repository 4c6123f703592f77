//! The released public items of `cairn-sql-wire`.

items! {
    cairn_sql_wire {
        Admission Attention Auth Binding Cancels ConnectionError Guest Hosts Line Pipe Reception Registration Standing
        Stream Verifier host send_away serve serve_and_report turn_away
    }
    cairn_sql_wire::auth {
        Admission Auth Binding Verifier
    }
}

methods! {
    cairn_sql_wire::Attention {
        answered counting take
    }
    cairn_sql_wire::Binding {
        new
    }
    cairn_sql_wire::Cancels {
        cancel end_all is_empty len new register reopen seeded terminate_all
    }
    cairn_sql_wire::Hosts {
        new set_carry
    }
    cairn_sql_wire::Line {
        tcp
    }
    cairn_sql_wire::Verifier {
        new
    }
}
