//! The released public items of `cairn-wal`.

items! {
    cairn_wal {
        DeviceKind Durability Failure OpenError Opened Options Place Progress RECORD_BYTES_MAX Record Recovery
        ReplayError Resume SEGMENT_BYTES_MIN Stats SyncFailed SyncJob Synced TornTail UnknownDurability Wal WalError
    }
    cairn_wal::device {
        Buffer ChosenDevice LogDevice LogWrite LogWritten PortableDevice SimDevice SimGate UringDevice
    }
}

methods! {
    cairn_wal::Resume {
        EVERYTHING
    }
    cairn_wal::SyncJob {
        run
    }
    cairn_wal::Wal {
        append begin_segment begin_sync device durable end_sync first_index flush is_in_flight next_index nowhere open
        open_on poll_completion stats submit sync synced truncate_before wait waiting_records wake_fd
    }
    cairn_wal::WalError {
        fate
    }
    cairn_wal::device::Buffer {
        capacity extend_from_slice fill_up set_len
    }
    cairn_wal::device::LogWrite {
        bytes
    }
    cairn_wal::device::PortableDevice {
        new
    }
    cairn_wal::device::SimDevice {
        gate new
    }
    cairn_wal::device::SimGate {
        open shut
    }
    cairn_wal::device::UringDevice {
        new
    }
}
