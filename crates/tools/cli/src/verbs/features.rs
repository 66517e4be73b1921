//! `strom features`: shows and changes the finalized feature levels of a cluster.

mod downgrade;
mod setting_changes;

use std::str::FromStr;

use clap::{Args, Subcommand};
use serde::Serialize;
use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::update_features_request::FeatureUpdateKey;
use strom_kafka_codec::messages::{
    ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use self::setting_changes::setting_changes;
use crate::args::{CLIENT_ID, Confirmation, ConnectionArgs};
use crate::changes::outcome::Outcomes;
use crate::exit::Error;
use crate::kafka::{Client, Deadline, KafkaError, STROM_VERSION, Target};
use crate::output::{Block, Output, View, or_dash};

/// From this level on, the nodes' files vote on the cluster settings.
const CLUSTER_SETTINGS_LEVEL: i16 = 10;

/// Kafka's codes for the type of a change.
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

const EXAMPLES: &str = "\
Examples:
  strom features describe
  strom features upgrade                               after all nodes run the new version
  strom features upgrade --dry-run                     lists nodes that still run an older version
  strom features downgrade --feature strom.version=1   before you downgrade nodes";

/// Show and change feature levels, which you raise after an upgrade of all nodes
#[derive(Args, Clone, Debug)]
#[command(after_help = EXAMPLES)]
pub struct FeaturesArgs {
    #[command(subcommand)]
    verb: FeaturesVerb,
    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Subcommand, Clone, Debug)]
enum FeaturesVerb {
    /// Show the finalized and the supported levels of each feature
    Describe,
    /// Raise feature levels; all nodes must support the new levels
    Upgrade(UpgradeArgs),
    /// Lower feature levels, if all stored data is readable at the lower level
    Downgrade(DowngradeArgs),
}

#[derive(Args, Clone, Debug)]
struct UpgradeArgs {
    /// Feature and its new level; may be repeated [default: strom.version at the highest supported level]
    #[arg(long, short, value_name = "NAME=LEVEL")]
    feature: Vec<Level>,
    /// Validate the change without making it
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Args, Clone, Debug)]
struct DowngradeArgs {
    /// Feature and its new level; may be repeated
    #[arg(long, short, value_name = "NAME=LEVEL", required = true)]
    feature: Vec<Level>,
    /// Validate the change without making it
    #[arg(long, visible_alias = "validate-only")]
    dry_run: bool,
    #[command(flatten)]
    confirmation: Confirmation,
}

#[derive(Clone, Debug)]
struct Level {
    name: String,
    level: i16,
}

impl FromStr for Level {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?}: expected NAME=LEVEL, e.g. {STROM_VERSION}=2");
        let (name, level) = text.split_once('=').ok_or_else(wrong)?;
        Ok(Level {
            name: Some(name.trim())
                .filter(|name| !name.is_empty())
                .ok_or_else(wrong)?
                .to_owned(),
            level: level.trim().parse().map_err(|_| wrong())?,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Feature {
    pub(super) name: String,
    /// The finalized level; null if there is none.
    pub(super) finalized: Option<i16>,
    supported_min: i16,
    pub(super) supported_max: i16,
}

#[derive(Debug, Serialize)]
pub(super) struct Features {
    /// The epoch of the finalized features; null if the server does not report it.
    epoch: Option<i64>,
    pub(super) features: Vec<Feature>,
}

impl View for Features {
    fn blocks(&self) -> Vec<Block> {
        let row = |feature: &Feature| {
            vec![
                feature.name.clone(),
                or_dash(feature.finalized),
                format!("{}-{}", feature.supported_min, feature.supported_max),
                or_dash(self.epoch),
            ]
        };
        vec![Block::table(
            &["FEATURE", "FINALIZED", "SUPPORTED", "EPOCH"],
            self.features.iter().map(row).collect(),
        )]
    }
}

pub(crate) async fn run(args: FeaturesArgs, output: &mut Output) -> Result<(), Error> {
    args.connect.apply(output);
    let client = args.connect.client();
    match args.verb {
        FeaturesVerb::Describe => output.show(&describe(&client).await?),
        FeaturesVerb::Upgrade(args) => {
            let levels = if args.feature.is_empty() {
                vec![newest(&describe(&client).await?)?]
            } else {
                args.feature
            };
            let change = LevelChange {
                levels,
                upgrade_type: UPGRADE,
            };
            change
                .run(&client, args.dry_run, args.confirmation.yes, output)
                .await
        }
        FeaturesVerb::Downgrade(args) => {
            let change = LevelChange {
                levels: args.feature,
                upgrade_type: SAFE_DOWNGRADE,
            };
            change
                .run(&client, args.dry_run, args.confirmation.yes, output)
                .await
        }
    }
}

pub(super) async fn describe(client: &Client) -> Result<Features, KafkaError> {
    let subject = "describing the features";
    let build = |_: i16, _: Deadline| ApiVersionsRequest {
        client_software_name: CLIENT_ID.into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    };
    let failure = |response: &ApiVersionsResponse| KafkaError::from_code(subject, response.error_code, None);
    let response = client.request_ok(Target::Any, subject, build, failure).await?;
    Ok(features_of(&response))
}

fn features_of(response: &ApiVersionsResponse) -> Features {
    let finalized = |name: &ByteStr| {
        let mut all = response.finalized_features.iter();
        all.find(|feature| feature.name == *name)
            .map(|feature| feature.max_version_level)
    };
    let mut features: Vec<Feature> = response
        .supported_features
        .iter()
        .map(|feature| Feature {
            name: feature.name.to_string(),
            finalized: finalized(&feature.name),
            supported_min: feature.min_version,
            supported_max: feature.max_version,
        })
        .collect();
    features.sort_by(|a, b| a.name.cmp(&b.name));
    Features {
        epoch: Some(response.finalized_features_epoch).filter(|epoch| *epoch >= 0),
        features,
    }
}

fn newest(features: &Features) -> Result<Level, Error> {
    let strom = features
        .features
        .iter()
        .find(|feature| feature.name == STROM_VERSION);
    strom
        .map(|feature| Level {
            name: feature.name.clone(),
            level: feature.supported_max,
        })
        .ok_or_else(|| {
            Error::failed(
                format!("the server has no feature {STROM_VERSION}"),
                "name a feature and its level with --feature NAME=LEVEL; `strom features describe` lists them",
            )
        })
}

/// Names the values in force that a change from the old to the new level can affect.
async fn settings_warning(levels: Option<(i16, i16)>, client: &Client) -> Option<String> {
    levels.filter(|(old, new)| *old < CLUSTER_SETTINGS_LEVEL && *new >= CLUSTER_SETTINGS_LEVEL)?;
    let lines = setting_changes(client).await.join("\n  ");
    (!lines.is_empty()).then(|| {
        format!("From level {CLUSTER_SETTINGS_LEVEL} on, the safest value in the nodes' files applies to all nodes:\n  {lines}")
    })
}

/// New levels of features.
struct LevelChange {
    levels: Vec<Level>,
    upgrade_type: i8,
}

impl LevelChange {
    async fn run(&self, client: &Client, dry_run: bool, yes: bool, output: &mut Output) -> Result<(), Error> {
        let levels = self.strom_levels(client).await?;
        let lowered = levels.filter(|(old, new)| new < old && self.upgrade_type != UPGRADE);
        let warnings = match lowered {
            Some((old, new)) => Box::pin(downgrade::warnings(old, new, client)).await,
            None => Vec::from_iter(settings_warning(levels, client).await),
        };
        if output.is_attended() && !dry_run && !yes {
            self.send(client, true).await?;
            let mut plan = vec![self.plan(&describe(client).await?)];
            plan.extend(warnings);
            output.confirm_at_terminal(&plan.join("\n"), yes)?;
        } else if !warnings.is_empty() {
            output.note(&warnings.join("\n"));
        }
        self.send(client, dry_run).await?;
        if lowered.is_some() && !dry_run {
            Box::pin(downgrade::wait_for_controllers(client, output)).await;
        }
        let mut outcomes = Outcomes::default();
        for level in &self.levels {
            let done = if dry_run { "could be set to" } else { "set to" };
            outcomes.add(&level.name, &format!("{done} {}", level.level), Ok(()));
        }
        outcomes.finish(output)
    }

    /// The old and the new level of [`STROM_VERSION`], if this change concerns it.
    async fn strom_levels(&self, client: &Client) -> Result<Option<(i16, i16)>, KafkaError> {
        let Some(new) = self.levels.iter().find(|new| new.name == STROM_VERSION) else {
            return Ok(None);
        };
        let mut features = describe(client).await?.features.into_iter();
        let old = features.find(|old| old.name == STROM_VERSION);
        Ok(old.map(|old| (old.finalized.unwrap_or(old.supported_min), new.level)))
    }

    fn plan(&self, features: &Features) -> String {
        let line = |level: &Level| {
            let mut known = features.features.iter();
            let before = known.find(|feature| feature.name == level.name);
            let before = or_dash(before.and_then(|feature| feature.finalized));
            format!("\n  {}: {before} → {}", level.name, level.level)
        };
        let lines: String = self.levels.iter().map(line).collect();
        format!("to set the level of:{lines}")
    }

    /// Version 0 of UpdateFeatures marks a downgrade with a flag, and later versions with a type.
    fn updates(&self, version: i16) -> Vec<FeatureUpdateKey> {
        let update = |level: &Level| FeatureUpdateKey {
            feature: ByteStr::from(level.name.clone()),
            max_version_level: level.level,
            allow_downgrade: version == 0 && self.upgrade_type != UPGRADE,
            upgrade_type: if version == 0 { UPGRADE } else { self.upgrade_type },
        };
        self.levels.iter().map(update).collect()
    }

    async fn send(&self, client: &Client, validate_only: bool) -> Result<(), KafkaError> {
        let names: Vec<&str> = self.levels.iter().map(|level| level.name.as_str()).collect();
        let subject = names.join(", ");
        let build = |version: i16, deadline: Deadline| UpdateFeaturesRequest {
            timeout_ms: deadline.remaining_ms(),
            feature_updates: self.updates(version),
            validate_only,
        };
        let failure = |response: &UpdateFeaturesResponse| {
            KafkaError::from_code(&subject, response.error_code, response.error_message.as_deref())
        };
        client.request_ok(Target::Any, &subject, build, failure).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use strom_kafka_codec::encode_request_frame;

    use super::*;

    #[test]
    fn a_downgrade_can_be_sent_in_every_version() {
        let change = LevelChange {
            levels: vec!["strom.version=7".parse().expect("good")],
            upgrade_type: SAFE_DOWNGRADE,
        };
        for version in 0..=2 {
            let request = UpdateFeaturesRequest {
                feature_updates: change.updates(version),
                ..Default::default()
            };
            let update = &request.feature_updates[0];
            assert!(update.allow_downgrade || update.upgrade_type == SAFE_DOWNGRADE);
            let frame = encode_request_frame(1, version, None, &request);
            assert!(frame.is_ok(), "version {version}: {:?}", frame.err());
        }
    }

    #[test]
    fn a_feature_is_named_with_its_level() {
        let level: Level = "strom.version=2".parse().expect("good");
        assert_eq!((level.name.as_str(), level.level), (STROM_VERSION, 2));
        for bad in [
            "strom.version",
            "=2",
            "strom.version=",
            "strom.version=new",
            "a=99999",
        ] {
            assert!(bad.parse::<Level>().is_err(), "{bad}");
        }
    }
}
