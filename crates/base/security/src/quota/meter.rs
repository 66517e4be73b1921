//! Measures usage, and computes how long to throttle a client. Times are in milliseconds of a monotonic clock.

use std::collections::VecDeque;

/// The time over which usage is averaged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Windows {
    /// `quota.window.num`
    pub count: u32,
    /// `quota.window.size.seconds`
    pub seconds: u32,
}

impl Default for Windows {
    fn default() -> Self {
        Windows {
            count: 11,
            seconds: 1,
        }
    }
}

impl Windows {
    /// The length of one window. As in Kafka, this is the maximum throttle time for `request_percentage`.
    pub fn window_ms(self) -> u64 {
        u64::from(self.seconds.max(1)) * 1_000
    }

    fn all_ms(self) -> u64 {
        self.window_ms() * u64::from(self.count.max(1))
    }

    /// How much a client can use at once without being throttled: the limit of all windows but the current one.
    pub fn burst(self, limit: f64) -> f64 {
        limit * f64::from(self.count.saturating_sub(1).max(1)) * f64::from(self.seconds.max(1))
    }
}

/// A rate over sliding windows, for bytes and time (Kafka's `Rate`). A client that exceeds its limit is throttled
/// afterwards.
#[derive(Clone, Debug)]
pub struct Rate {
    windows: Windows,
    used: VecDeque<Window>,
}

#[derive(Clone, Debug)]
struct Window {
    begin_ms: u64,
    last_ms: u64,
    amount: f64,
}

impl Rate {
    pub fn new(windows: Windows) -> Self {
        Rate {
            windows,
            used: VecDeque::new(),
        }
    }

    /// Records usage. A negative amount reverts an earlier one.
    pub fn record(&mut self, amount: f64, now_ms: u64) {
        self.drop_old_windows(now_ms);
        match self.used.back_mut() {
            Some(window) if now_ms.saturating_sub(window.begin_ms) < self.windows.window_ms() => {
                window.amount += amount;
                window.last_ms = now_ms;
            }
            _ => self.used.push_back(Window {
                begin_ms: now_ms,
                last_ms: now_ms,
                amount,
            }),
        }
    }

    /// How long to pause until the rate is back at the limit. With the rate O over the time W and the limit T, this is
    /// (O - T) / T × W.
    pub fn throttle_ms(&mut self, limit: f64, now_ms: u64) -> u64 {
        self.drop_old_windows(now_ms);
        let (amount, over_ms) = self.total(now_ms);
        let rate = amount / over_ms * 1_000.0;
        if rate <= limit {
            return 0;
        }
        milliseconds((rate - limit) / limit * over_ms)
    }

    fn drop_old_windows(&mut self, now_ms: u64) {
        let all_ms = self.windows.all_ms();
        while self
            .used
            .front()
            .is_some_and(|w| now_ms.saturating_sub(w.last_ms) >= all_ms)
        {
            self.used.pop_front();
        }
    }

    /// The total usage and its time span. Before the first request, the windows count as unused, so that a new client
    /// can start with a burst.
    fn total(&self, now_ms: u64) -> (f64, f64) {
        let window_ms = self.windows.window_ms();
        let elapsed_ms = now_ms.saturating_sub(self.used.front().map_or(now_ms, |w| w.begin_ms));
        let complete = u64::from(self.windows.count.saturating_sub(1));
        let missing = complete.saturating_sub(elapsed_ms / window_ms);
        let over_ms = (elapsed_ms + missing * window_ms).max(1);
        let amount: f64 = self.used.iter().map(|w| w.amount).sum();
        (amount, over_ms as f64)
    }
}

/// Credit that grows steadily up to a maximum, for the mutation quota (Kafka's `TokenBucket`, KIP-599).
#[derive(Clone, Debug)]
pub struct TokenBucket {
    windows: Windows,
    /// `None` means full, before the first use.
    credit: Option<f64>,
    updated_ms: u64,
}

impl TokenBucket {
    pub fn new(windows: Windows) -> Self {
        TokenBucket {
            windows,
            credit: None,
            updated_ms: 0,
        }
    }

    /// Uses credit, which may become negative. To enforce the quota strictly, call `throttle_ms` first, and refuse the
    /// request with THROTTLING_QUOTA_EXCEEDED if it is not 0.
    pub fn take(&mut self, amount: f64, limit: f64, now_ms: u64) {
        let credit = self.refill(limit, now_ms);
        self.credit = Some(credit - amount);
    }

    /// The time until the credit is no longer negative.
    pub fn throttle_ms(&mut self, limit: f64, now_ms: u64) -> u64 {
        let credit = self.refill(limit, now_ms);
        if credit >= 0.0 {
            0
        } else {
            milliseconds(-credit / limit * 1_000.0)
        }
    }

    fn refill(&mut self, limit: f64, now_ms: u64) -> f64 {
        let burst = self.windows.all_ms() as f64 / 1_000.0 * limit;
        let grown = now_ms.saturating_sub(self.updated_ms) as f64 / 1_000.0 * limit;
        let credit = self.credit.map_or(burst, |credit| burst.min(credit + grown));
        self.updated_ms = now_ms;
        self.credit = Some(credit);
        credit
    }
}

/// At most the maximum of the protocol's field, which is the result for a limit of 0.
fn milliseconds(wait_ms: f64) -> u64 {
    wait_ms.round().min(f64::from(i32::MAX)) as u64
}
