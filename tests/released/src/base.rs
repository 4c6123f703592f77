//! The released public items of `cairn-base`.

items! {
    cairn_base {
        EngineCode Fate LogIndex LogPlace SpaceId Timestamp
    }
    cairn_base::fate {
        Fate
    }
    cairn_base::frame {
        FRAME_HEADER_BYTES Frame FrameError FrameHeader FrameSeed begin decode decode_header encode finish
    }
    cairn_base::ids {
        EngineCode LogIndex LogPlace SpaceId Timestamp
    }
    cairn_base::key {
        Decimal KEY_BYTES_MAX KeyError KeyOrder KeyReader KeyWriter LongDecimal NUMERIC_SCALE_MAX NumericKey prefix_end
    }
    cairn_base::limits {
        BATCH_BYTES_MAX BATCH_OVERHEAD_BYTES_MAX COLUMNS_MAX FRAME_PAYLOAD_BYTES_MAX GIB KEY_BYTES_MAX KEY_COLUMNS_MAX
        KEY_COLUMN_OVERHEAD_BYTES KIB LOG_RECORD_BYTES_MAX MIB NAME_BYTES_MAX OP_OVERHEAD_BYTES_MAX ROW_BYTES_MAX
    }
    cairn_base::seam {
        Address Clock Disk DiskFile DiskLock Envelope Net OpenMode OsRng RealDisk Rng SystemClock
    }
    cairn_base::seam::loopback {
        Loopback LoopbackNet
    }
    cairn_base::seam::sim {
        SECTOR_BYTES SimClock SimDisk SimRng SyncFault
    }
}

methods! {
    cairn_base::LogIndex {
        MAX ZERO next
    }
    cairn_base::SpaceId {
        NUMBER_MAX engine new number
    }
    cairn_base::Timestamp {
        COUNTER_BITS MAX ZERO advance from_micros micros next
    }
    cairn_base::frame::Frame {
        frame_bytes
    }
    cairn_base::frame::FrameSeed {
        of
    }
    cairn_base::key::KeyOrder {
        ASC DESC
    }
    cairn_base::key::KeyReader {
        is_empty new rest take_bool take_bytes take_bytes_into take_f32 take_f64 take_i16 take_i32 take_i64
        take_long_numeric take_numeric take_present take_u32 take_uuid
    }
    cairn_base::key::KeyWriter {
        new put_bool put_bytes put_f32 put_f64 put_i16 put_i32 put_i64 put_long_numeric put_null put_numeric put_present
        put_u32 put_uuid
    }
    cairn_base::key::NumericKey {
        from_parts to_parts
    }
    cairn_base::seam::SystemClock {
        new thread_time
    }
    cairn_base::seam::loopback::Loopback {
        join new
    }
    cairn_base::seam::sim::SimClock {
        advance_nanos at set_wall_micros
    }
    cairn_base::seam::sim::SimDisk {
        clear_faults crash data_syncs fail_sync fail_write flip kill_process misread new pending_misreads put
        set_capacity used_bytes
    }
    cairn_base::seam::sim::SimRng {
        new split
    }
}
