//! The throttle: a token bucket for one direction of a link, shared by its connections.

use std::sync::Mutex;
use std::time::Duration;

use tokio::time::Instant;

use super::locked;

/// What an idle link may pass at once: this many seconds' worth, but at least a protocol message or two.
const BURST: f64 = 0.02;
const SMALLEST_BURST: f64 = 256.0;
/// Tokens to save up before the next read, in seconds' worth: so a busy link isn't read byte by byte.
const SAVED: f64 = 0.005;

/// Tokens, one for each byte, and when they were counted.
#[derive(Debug)]
pub(super) struct Bucket(Mutex<(f64, Instant)>);

impl Default for Bucket {
    fn default() -> Self {
        Self(Mutex::new((SMALLEST_BURST, Instant::now())))
    }
}

impl Bucket {
    /// How many bytes may be read now, at most `most`. The error is the time to ask again.
    pub(super) fn allows(&self, rate: Option<u64>, most: usize) -> Result<usize, Instant> {
        let Some(rate) = rate else { return Ok(most) };
        let rate = rate as f64;
        let (tokens, counted) = &mut *locked(&self.0);
        let (now, room) = (Instant::now(), (rate * BURST).max(SMALLEST_BURST));
        *tokens = (*tokens + now.duration_since(*counted).as_secs_f64() * rate).min(room);
        *counted = now;
        let wanted = (rate * SAVED).clamp(1.0, room);
        if *tokens < wanted {
            return Err(now + Duration::from_secs_f64((wanted - *tokens) / rate));
        }
        Ok((*tokens as usize).clamp(1, most))
    }

    /// Pays for bytes that were read. Several connections may have been allowed the same tokens: then the next read waits longer.
    pub(super) fn took(&self, rate: Option<u64>, bytes: usize) {
        if rate.is_some() {
            locked(&self.0).0 -= bytes as f64;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_more_than_the_rate_passes() {
        for rate in [50_u64, 1_000, 64_000, 10_000_000] {
            let (bucket, began, mut passed) = (Bucket::default(), Instant::now(), 0);
            while began.elapsed() < Duration::from_secs(20) {
                match bucket.allows(Some(rate), 32 * 1024) {
                    Ok(bytes) => {
                        bucket.took(Some(rate), bytes);
                        passed += bytes;
                    }
                    Err(when) => tokio::time::sleep_until(when).await,
                }
            }
            let share = passed as f64 / (rate as f64 * 20.0);
            assert!((0.9..=1.3).contains(&share), "{rate} B/s: {share} of it");
        }
        assert_eq!(Bucket::default().allows(None, 77), Ok(77));
    }
}
