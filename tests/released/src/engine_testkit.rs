//! The released public items of `cairn-engine-testkit`.

items! {
    cairn_engine_testkit {
        EngineFactory Failure ModelFactory Outcome World collect_all read_get read_scan
    }
    cairn_engine_testkit::allocator {
        Counting bytes_in_use calls
    }
    cairn_engine_testkit::conformance {
        Case run
    }
    cairn_engine_testkit::model {
        ModelEngine Store Version
    }
    cairn_engine_testkit::on_disk {
        Habits OnDisk Touched
    }
    cairn_engine_testkit::ops {
        Batch Change Generator Mix Range Shape Short Step
    }
}

methods! {
    cairn_engine_testkit::ModelFactory {
        new
    }
    cairn_engine_testkit::World {
        apply check_all check_get check_scan checkpoint crash engine expect_scan log model new reopen replay run
    }
    cairn_engine_testkit::model::ModelEngine {
        in_memory open open_on
    }
    cairn_engine_testkit::model::Store {
        applied apply collect count get versions
    }
    cairn_engine_testkit::ops::Batch {
        apply_to ops
    }
    cairn_engine_testkit::ops::Change {
        as_op
    }
    cairn_engine_testkit::ops::Generator {
        new
    }
    cairn_engine_testkit::ops::Mix {
        COLLECTING LIFE READS
    }
    cairn_engine_testkit::ops::Range {
        ALL borrow
    }
    cairn_engine_testkit::ops::Shape {
        ALL key
    }
}
