//! Client quotas and throttling.

mod entity;
mod filter;
mod meter;
mod quotas;

pub use entity::{InvalidQuota, QuotaEntity, QuotaKey, QuotaName};
pub use filter::{QuotaFilter, QuotaMatch};
pub use meter::{Rate, TokenBucket, Windows};
pub use quotas::{Limit, QuotaScope, Quotas};

#[cfg(test)]
mod tests;
