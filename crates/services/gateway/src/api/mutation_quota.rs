//! The quota on created and deleted partitions (KIP-599). Clients that know THROTTLING_QUOTA_EXCEEDED are refused and
//! retry. Older clients are served, and then throttled.

use strom_security::quota::QuotaKey;
use strom_types::ErrorCode;

use super::Call;
use super::admin::ApiError;

/// The controllers refuse larger requests, so clients are not throttled for more partitions than this.
const PARTITIONS_MAX: u32 = 10_000;

impl Call {
    /// `strict_since` = the first version of the request whose clients handle THROTTLING_QUOTA_EXCEEDED.
    pub(super) fn admit_partitions(&self, count: usize, strict_since: i16) -> Result<(), ApiError> {
        let image = self.gateway.metadata().peek();
        if image.quotas().is_empty() {
            return Ok(());
        }
        if self.version < strict_since {
            self.charge_partitions(count);
            return Ok(());
        }
        let client = (self.connection.login.client().principal.name(), self.client_id());
        let now = self.gateway.clock().mono();
        let admitted = self
            .gateway
            .quotas()
            .admit_mutations(&image, client, quota_amount(count), now);
        admitted.map_err(|wait| {
            self.connection.throttle.extend(wait);
            let message = "The throttling quota has been exceeded.";
            ApiError::refused(ErrorCode::ThrottlingQuotaExceeded, message)
        })
    }

    /// Charges clients that cannot be refused. They are throttled afterwards.
    pub(super) fn charge_partitions(&self, count: usize) {
        self.charge(QuotaKey::ControllerMutationRate, quota_amount(count));
    }
}

fn quota_amount(partitions: usize) -> f64 {
    f64::from(u32::try_from(partitions).unwrap_or(u32::MAX).min(PARTITIONS_MAX))
}
