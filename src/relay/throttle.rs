//! The throttle: a token bucket for one direction of a link, shared by its connections.

use std::sync::Mutex;
use std::time::Duration;

use replab_data::lock_ignoring_poison;
use tokio::time::Instant;

/// What an idle link may pass at once: this many seconds' worth, but at least a protocol message or two.
const BURST: f64 = 0.02;
const MIN_BURST: f64 = 256.0;
/// Tokens to save up before the next read, in seconds' worth: so a busy link isn't read byte by byte.
const MIN_REFILL: f64 = 0.005;

/// Tokens, one for each byte, and when they were counted.
#[derive(Debug)]
pub(super) struct TokenBucket(Mutex<(f64, Instant)>);

impl Default for TokenBucket {
    fn default() -> Self {
        Self(Mutex::new((MIN_BURST, Instant::now())))
    }
}

impl TokenBucket {
    /// How many bytes may be read now, at most `max`. The error is the time to ask again.
    pub(super) fn available_bytes(&self, bytes_per_second: Option<u64>, max: usize) -> Result<usize, Instant> {
        let Some(rate) = bytes_per_second else { return Ok(max) };
        let rate = rate as f64;

        let (tokens, counted) = &mut *lock_ignoring_poison(&self.0);
        let now = Instant::now();
        let capacity = (rate * BURST).max(MIN_BURST);
        *tokens = (*tokens + now.duration_since(*counted).as_secs_f64() * rate).min(capacity);
        *counted = now;

        let wanted = (rate * MIN_REFILL).clamp(1.0, capacity);
        if *tokens < wanted {
            return Err(now + Duration::from_secs_f64((wanted - *tokens) / rate));
        }

        Ok((*tokens as usize).clamp(1, max))
    }

    /// Pays for bytes that were read. Several connections may have been allowed the same tokens: then the next read
    /// waits longer.
    pub(super) fn consume(&self, bytes_per_second: Option<u64>, bytes: usize) {
        if bytes_per_second.is_some() {
            lock_ignoring_poison(&self.0).0 -= bytes as f64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn throughput_is_limited_to_rate() {
        for rate in [50_u64, 1_000, 64_000, 10_000_000] {
            let bucket = TokenBucket::default();
            let started = Instant::now();
            let mut passed = 0;
            while started.elapsed() < Duration::from_secs(20) {
                match bucket.available_bytes(Some(rate), 32 * 1024) {
                    Ok(bytes) => {
                        bucket.consume(Some(rate), bytes);
                        passed += bytes;
                    }
                    Err(when) => tokio::time::sleep_until(when).await,
                }
            }

            let share = passed as f64 / (rate as f64 * 20.0);
            assert!((0.9..=1.3).contains(&share), "{rate} B/s: {share} of it");
        }
        assert_eq!(TokenBucket::default().available_bytes(None, 77), Ok(77));
    }
}
