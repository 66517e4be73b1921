//! Mirrors of other clusters. Only Strom has these requests.

use strom_kafka_codec::ByteStr;
use strom_kafka_codec::messages::describe_mirrors_response::DescribedMirror;
use strom_kafka_codec::messages::{
    AlterMirrorRequest, AlterMirrorResponse, ApiVersionsRequest, ApiVersionsResponse, DescribeMirrorsRequest,
    DescribeMirrorsResponse,
};

use crate::{Client, Deadline, KafkaError, STROM_VERSION, Target};

/// The level of `strom.version` that has mirrors. Check that the server supports it first, because other servers close
/// the connection.
pub const MIRRORS_LEVEL: i16 = 8;

/// The level of `strom.version` that has standby mirrors. Older servers refuse their actions as unknown.
pub const STANDBY_MIRRORS_LEVEL: i16 = 9;

/// The level of `strom.version` at which mirrors reserve names, check their source, and wait until it is quiet.
pub const MIRROR_CHECKS_LEVEL: i16 = 10;

/// What to do with a mirror or its topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorAction {
    Create {
        /// Leaders forward clients' writes to the source until the promotion, and copy new records back after it.
        forwards_writes: bool,
        /// Copies do not get the source's configs for schema validation.
        skips_validation: bool,
    },
    /// Create a mirror whose groups begin only when their topics are failed over or promoted.
    CreateStandby {
        skips_validation: bool,
    },
    /// Ask each broker whether it can reach the source of a mirror, which need not exist yet.
    CheckSource,
    /// Change whether an existing mirror is a standby.
    SetStandby(bool),
    Delete,
    /// Make topics ordinary ones once they have all records of the source.
    Promote,
    /// The same, but leaders also wait until no producer writes to the source directly.
    PromoteWhenQuiet,
    /// Make topics ordinary ones without the source.
    FailOver,
    /// End promotions and reverts that are not complete.
    Cancel,
    /// Make promoted topics follow the source again, once it has all records.
    Revert,
}

impl MirrorAction {
    fn id(self) -> i8 {
        match self {
            Self::Create { .. } => 1,
            Self::Delete => 2,
            Self::Promote => 3,
            Self::FailOver => 4,
            Self::Cancel => 5,
            Self::Revert => 6,
            Self::CreateStandby { .. } => 7,
            Self::SetStandby(true) => 8,
            Self::SetStandby(false) => 9,
            Self::PromoteWhenQuiet => 10,
            Self::CheckSource => 11,
        }
    }
}

/// The state of a mirrored partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CopyState {
    Copying,
    Promoting,
    FailingOver,
    Promoted,
    Failed,
    Reverting,
    /// Promoted, and its records can no longer be copied back.
    Diverged,
}

/// Names or regular expressions of a change. Only a new mirror has more than topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirroredNames {
    pub topics: Vec<String>,
    pub excluded_topics: Vec<String>,
    pub groups: Vec<String>,
    pub excluded_groups: Vec<String>,
}

impl CopyState {
    /// `None` for a state of a newer server.
    pub fn from_i8(state: i8) -> Option<Self> {
        let states = [
            Self::Copying,
            Self::Promoting,
            Self::FailingOver,
            Self::Promoted,
            Self::Failed,
            Self::Reverting,
            Self::Diverged,
        ];
        usize::try_from(state)
            .ok()
            .and_then(|index| states.get(index).copied())
    }

    /// Whether clients' writes are appended here.
    pub fn is_writable(self) -> bool {
        matches!(self, Self::Promoted | Self::Reverting | Self::Diverged)
    }
}

impl Client {
    /// Changes a mirror. With `validate_only`, only checks whether that is possible.
    pub async fn alter_mirror(
        &self,
        mirror: &str,
        action: MirrorAction,
        names: &MirroredNames,
        validate_only: bool,
    ) -> Result<(), KafkaError> {
        self.request_mirror_action(mirror, action, names, validate_only)
            .await
            .map(drop)
    }

    /// Fails unless each broker reaches the source of a mirror. Returns their user there, if all log in with the password
    /// of the same one. Needs [`MIRROR_CHECKS_LEVEL`].
    pub async fn check_mirror_source(&self, mirror: &str) -> Result<Option<String>, KafkaError> {
        let names = MirroredNames::default();
        let response = self.request_mirror_action(mirror, MirrorAction::CheckSource, &names, true);
        Ok(response.await?.source_user.map(String::from))
    }

    async fn request_mirror_action(
        &self,
        mirror: &str,
        action: MirrorAction,
        names: &MirroredNames,
        validate_only: bool,
    ) -> Result<AlterMirrorResponse, KafkaError> {
        let subject = format!("mirror {mirror}");
        let texts = |texts: &[String]| texts.iter().map(|text| ByteStr::from(text.clone())).collect();
        let build = |_: i16, deadline: Deadline| AlterMirrorRequest {
            mirror: ByteStr::from(mirror.to_owned()),
            action: action.id(),
            forward_writes: matches!(
                action,
                MirrorAction::Create {
                    forwards_writes: true,
                    ..
                }
            ),
            skip_validation: matches!(
                action,
                MirrorAction::Create {
                    skips_validation: true,
                    ..
                } | MirrorAction::CreateStandby {
                    skips_validation: true
                }
            ),
            topics: texts(&names.topics),
            excluded_topics: texts(&names.excluded_topics),
            groups: texts(&names.groups),
            excluded_groups: texts(&names.excluded_groups),
            validate_only,
            timeout_ms: deadline.remaining_ms(),
        };
        let failure = |response: &AlterMirrorResponse| {
            KafkaError::from_code(&subject, response.error_code, response.error_message.as_deref())
        };
        self.request_ok(Target::Any, &subject, build, failure).await
    }

    /// Whether the cluster is a Strom cluster with at least this level of `strom.version`.
    pub async fn has_finalized_level(&self, level: i16) -> Result<bool, KafkaError> {
        let subject = "describing features";
        let build = |_: i16, _: Deadline| ApiVersionsRequest {
            client_software_name: "strom".into(),
            client_software_version: env!("CARGO_PKG_VERSION").into(),
            ..Default::default()
        };
        let failure =
            |response: &ApiVersionsResponse| KafkaError::from_code(subject, response.error_code, None);
        let response = self.request_ok(Target::Any, subject, build, failure).await?;
        let mut features = response.finalized_features.iter();
        Ok(features.any(|one| &*one.name == STROM_VERSION && one.max_version_level >= level))
    }

    /// All mirrors. Other clusters than Strom have none, and would close the connection if they were asked.
    pub async fn all_mirrors(&self) -> Result<Vec<DescribedMirror>, KafkaError> {
        match self.has_finalized_level(MIRRORS_LEVEL).await? {
            true => self.describe_mirrors(None).await,
            false => Ok(Vec::new()),
        }
    }

    /// The named mirrors, or all.
    pub async fn describe_mirrors(
        &self,
        names: Option<&[String]>,
    ) -> Result<Vec<DescribedMirror>, KafkaError> {
        let subject = "describing mirrors";
        let build = |_: i16, _: Deadline| DescribeMirrorsRequest {
            mirrors: names.map(|names| names.iter().map(|name| ByteStr::from(name.clone())).collect()),
        };
        let failure = |response: &DescribeMirrorsResponse| {
            KafkaError::from_code(subject, response.error_code, response.error_message.as_deref())
        };
        let response = self.request_ok(Target::Any, subject, build, failure).await?;
        Ok(response.mirrors)
    }
}
