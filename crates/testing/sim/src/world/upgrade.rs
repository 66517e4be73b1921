//! The operator who raises the feature level.

use strom_metadata::{LINKS_LEVEL, STROM_VERSION};
use strom_proto::v1;
use strom_proto::v1::feature_update::UpgradeType;

use super::World;
use crate::feature_level::FeatureLevel;
use crate::message::ControllerRequest;

/// The level is raised in one of this many turns with faults.
const RAISE_EVERY: u64 = 400;
const REPEAT_EVERY: u64 = 10;

impl World {
    /// A new cluster also needs this if its first leader has not heard from all controllers.
    pub(super) fn raise_level(&mut self) {
        if self.ctx.level == FeatureLevel::Raised && self.faulty && self.ctx.quorum_rng.one_in(RAISE_EVERY) {
            self.wanted_level = LINKS_LEVEL;
        }
        let is_behind = self.ctx.invariants.image.feature_level() < self.wanted_level;
        if is_behind && self.ctx.quorum_rng.one_in(REPEAT_EVERY) {
            self.send_to_controllers(&ControllerRequest::UpdateFeatures(v1::UpdateFeaturesRequest {
                updates: vec![v1::FeatureUpdate {
                    name: STROM_VERSION.to_owned(),
                    level: self.wanted_level,
                    upgrade_type: UpgradeType::Upgrade.into(),
                }],
                validate_only: false,
            }));
        }
    }
}
