//! The client's limits and timeouts.

use std::time::Duration;

use crate::wire;

/// The default time for which a request is retried.
pub const DEADLINE: Duration = Duration::from_secs(30);
/// The maximum number of requests in flight. It is a quarter of the cluster's session window, so that the cluster
/// always recognizes a retry.
pub const IN_FLIGHT_MAX: usize = (wire::limits::SESSION_WINDOW / 4) as usize;
/// The maximum number of commands that are passed to the driver as one batch, and that release their permits together.
/// A larger call is split, and each batch is sent when permits are available.
pub const TOGETHER_MAX: usize = IN_FLIGHT_MAX / 4;
/// The maximum total size of the commands in flight. Further commands wait, because they would only time out in
/// buffers.
pub const IN_FLIGHT_BYTES_MAX: usize = 16 << 20;
/// The maximum distance between the client's outstanding sequence numbers. It is half the cluster's session window, so
/// that earlier attempts that are still in the network also fall within the window.
pub const SEQUENCE_SPREAD_MAX: u64 = wire::limits::SESSION_WINDOW / 2;
/// The initial timeout for establishing a connection, including the handshake, if there is another address to try.
pub const CONNECT: Duration = Duration::from_secs(1);
/// The time without any response after which a connection with requests in flight is considered dead. A node responds
/// with `no_leader` much sooner.
pub const SILENCE: Duration = Duration::from_secs(3);
/// The time for which the client ignores leader hints that point to a failed address, because the node that gives the
/// hint may not have noticed the failure yet.
pub const SUSPECT: Duration = Duration::from_millis(500);
/// The maximum number of handshake redirects that are followed without a successful request in between.
pub const HOPS_MAX: u32 = 2;
/// The backoff before the second retry. The first retry is immediate.
pub const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest backoff during the fast retries. It is short because a cluster normally elects a new leader within a
/// second.
pub const PAUSE_SOON: Duration = Duration::from_millis(80);
/// The number of fast retries.
pub const REPEATS_SOON: u32 = 12;
/// The backoff after the fast retries.
pub const PAUSE_MAX: Duration = Duration::from_millis(200);
/// The number of bytes that a connection reads at a time.
pub const READ_BYTES: usize = 64 << 10;
/// The approximate number of bytes of frames that are written at a time.
pub const WRITE_BYTES: usize = 256 << 10;
/// The capacity of the channel from the connections to the driver.
pub const EVENTS_MAX: usize = 64;
/// The maximum number of messages that the driver receives at a time.
pub const BATCH_MAX: usize = 1024;
/// The maximum number of addresses that the client tracks.
pub const ADDRESSES_MAX: usize = 128;
/// The longest timeout of one attempt of a read-only HTTP request.
pub const HTTP_READ_ATTEMPT: Duration = Duration::from_secs(10);
/// The first attempt of a read-only HTTP request times out after the deadline divided by this number. The timeout
/// doubles with each attempt, so a node that hangs leaves time to try others, and a slow response can still arrive.
pub const HTTP_READ_SHARE: u32 = 5;
/// The shortest timeout of the first attempt of a read-only HTTP request.
pub const HTTP_READ_ATTEMPT_MIN: Duration = Duration::from_secs(1);
/// The time without any data, including heartbeats, after which a followed stream is reopened on another node.
pub const STREAM_SILENCE: Duration = Duration::from_secs(30);
/// The maximum size of an HTTP response body that is not streamed.
pub const HTTP_BODY_BYTES_MAX: usize = 64 << 20;
/// The maximum size of one line of a streamed response.
pub const LINE_BYTES_MAX: usize = 8 << 20;

/// Returns the timeout of attempt number `repeats`, counted from 0, of a read-only HTTP request.
#[must_use]
pub fn read_attempt(deadline: Duration, repeats: u32) -> Duration {
    let first = (deadline / HTTP_READ_SHARE).max(HTTP_READ_ATTEMPT_MIN);
    first.saturating_mul(1 << repeats.min(8)).min(HTTP_READ_ATTEMPT)
}

/// Returns the backoff before retry number `repeats`, counted from 1.
#[must_use]
pub fn pause(repeats: u32) -> Duration {
    match repeats {
        0 | 1 => Duration::ZERO,
        soon @ ..=REPEATS_SOON => PAUSE_MIN.saturating_mul(1 << (soon - 2)).min(PAUSE_SOON),
        _ => PAUSE_MAX,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_stays_short_for_about_a_second() {
        let pauses: Vec<Duration> = (0..=REPEATS_SOON).map(pause).collect();
        assert_eq!(pauses[..2], [Duration::ZERO; 2]);
        assert_eq!(pauses[2..5], [PAUSE_MIN, PAUSE_MIN * 2, PAUSE_SOON]);
        let soon: Duration = pauses.iter().sum();
        assert!((700..1000).contains(&soon.as_millis()), "{soon:?}");
        assert_eq!([pause(REPEATS_SOON + 1), pause(u32::MAX)], [PAUSE_MAX; 2]);
    }

    #[test]
    fn read_timeout_doubles_with_each_attempt() {
        let attempts = [0, 1, 2, u32::MAX].map(|repeats| read_attempt(Duration::from_secs(10), repeats).as_secs());
        assert_eq!(attempts, [2, 4, 8, 10]);
        assert_eq!(read_attempt(Duration::from_millis(100), 0), HTTP_READ_ATTEMPT_MIN);
    }
}
