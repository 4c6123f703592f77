//! Former names of this crate's public items.

pub use crate::{
    CancelRegistry as Cancels, LeaderLease as Standing, ListenerContext as Reception, OffloadTask as Guest,
    ReaderCores as Hosts, ResponseSignal as Attention, TcpTransport as Line, reject_over_limit as turn_away,
    reject_with_error as send_away, serve_reader_core as host,
};

impl crate::ReaderCores {
    /// Former name of [`Self::set_io_offload`].
    #[deprecated(note = "renamed to `set_io_offload`")]
    pub fn set_carry(&self, carry: bool) {
        self.set_io_offload(carry);
    }
}
