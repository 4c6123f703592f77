//! Progress bars.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

/// Shorter work shows no bar.
const DELAY: Duration = Duration::from_millis(300);

/// Returns a function that draws the work done and its total on standard error, if that is a terminal. A total of 0
/// means that the work is a stream of bytes of unknown length. Dropping the function clears the bar.
pub fn progress_bar(what: &'static str) -> Box<dyn Fn(u64, u64) + Send + Sync> {
    let style =
        |template: &str| ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
    let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()).with_message(what);
    let bar = bar.with_style(style("{msg} {bytes} {elapsed}"));
    Box::new(move |done, total| {
        if bar.elapsed() < DELAY {
            return;
        }
        if total > 0 {
            if bar.length().is_none() {
                bar.set_style(style("{msg} [{bar:40}] {percent}% {elapsed}/{duration}"));
            }
            bar.set_length(total);
        }
        bar.set_position(done);
    })
}
