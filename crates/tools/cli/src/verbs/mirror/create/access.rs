//! Copies the ACLs and quotas of the source cluster, except those of the mirror's user.

use std::collections::BTreeSet;

use clap::Args;
use strom_security::Principal;
use strom_security::acl::AclBinding;
use strom_types::quantity;
use thiserror::Error;

use crate::args::ConnectionArgs;
use crate::kafka::admin::quotas::{QuotaEntity, USER};
use crate::kafka::{Client, KafkaError};
use crate::output::Output;
use crate::verbs::mirror::source::{SourceArgs, acls};

/// Number of ACLs in one request.
const ACLS_MAX: usize = 1_000;

#[derive(Args, Clone, Debug)]
pub(super) struct AccessArgs {
    /// Do not copy the ACLs of the source cluster
    #[arg(long)]
    no_acls: bool,
    /// Do not copy the quotas of the source cluster
    #[arg(long)]
    no_quotas: bool,
    /// User as which the brokers log in to the source cluster. Its ACLs and quotas are not copied [default: the user in
    /// the source's properties]
    #[arg(long, value_name = "NAME")]
    mirror_user: Option<String>,
    #[command(flatten)]
    source: SourceArgs,
}

#[derive(Debug, Error)]
enum CopyError {
    /// That user has wide rights, and must not get them here.
    #[error("the mirror's user is unknown; name it with --mirror-user")]
    UnknownUser,
    #[error("in the source cluster: {0}")]
    Source(KafkaError),
    #[error("in this cluster: {0}")]
    Here(#[from] KafkaError),
}

struct AccessCopy<'a> {
    source: &'a Client,
    here: &'a Client,
    mirror_user: Option<&'a str>,
    dry_run: bool,
}

impl AccessArgs {
    /// The mirror works without them, so a failure is only a warning. `strom mirror check` finds what is missing.
    pub(super) async fn copy(
        &self,
        mirror: &str,
        connect: &ConnectionArgs,
        dry_run: bool,
        output: &mut Output,
    ) {
        if self.no_acls && self.no_quotas {
            return;
        }
        let source = match self.source.cluster(mirror, connect) {
            Ok(source) => source,
            Err(error) => {
                output.note(&format!("warning: ACLs and quotas are not copied: {error}"));
                return output.note("to copy them, run this command again with --source-config");
            }
        };
        let here = connect.client();
        let copy = AccessCopy {
            source: &source.client,
            here: &here,
            mirror_user: self.mirror_user.as_deref().or(source.user.as_deref()),
            dry_run,
        };
        let verb = if dry_run { "would copy" } else { "copied" };
        let mut report = |noun: &str, copied: Result<usize, CopyError>| match copied {
            Ok(0) => {}
            Ok(count) => output.note(&format!("{verb} {}", quantity(count, noun))),
            Err(error) => output.note(&format!("warning: {noun}s are not copied: {error}")),
        };
        // The new ACLs could take away this user's right to set quotas.
        if !self.no_quotas {
            report("quota", copy.quotas().await);
        }
        if !self.no_acls {
            report("ACL", copy.acls().await);
        }
    }
}

impl AccessCopy<'_> {
    /// Returns the number of new ACLs.
    async fn acls(&self) -> Result<usize, CopyError> {
        let of_source = acls(self.source).await.map_err(CopyError::Source)?;
        let of_here = acls(self.here).await?;
        let mut missing: Vec<AclBinding> = of_source.difference(&of_here).cloned().collect();
        if missing.is_empty() {
            return Ok(0);
        }
        let user = Principal::user(self.mirror_user.ok_or(CopyError::UnknownUser)?);
        missing.retain(|acl| acl.principal != user);
        if !self.dry_run {
            for chunk in missing.chunks(ACLS_MAX) {
                self.here
                    .create_acls(chunk)
                    .await?
                    .into_iter()
                    .try_for_each(|created| created)?;
            }
        }
        Ok(missing.len())
    }

    /// Returns the number of new quotas. A quota that is set here keeps its value.
    async fn quotas(&self) -> Result<usize, CopyError> {
        let all = QuotaEntity::new();
        let mut missing = self
            .source
            .describe_quotas(&all)
            .await
            .map_err(CopyError::Source)?;
        let of_here = self.here.describe_quotas(&all).await?;
        let of_here: BTreeSet<_> = of_here.iter().map(|(entity, key, _)| (entity, key)).collect();
        missing.retain(|(entity, key, _)| !of_here.contains(&(entity, key)));
        if missing.iter().any(|(entity, ..)| named_user(entity).is_some()) {
            let user = self.mirror_user.ok_or(CopyError::UnknownUser)?;
            missing.retain(|(entity, ..)| named_user(entity) != Some(user));
        }
        if !self.dry_run {
            for (entity, key, limit) in &missing {
                self.here
                    .alter_quotas(entity, &[(key.clone(), Some(*limit))], false)
                    .await?;
            }
        }
        Ok(missing.len())
    }
}

fn named_user(entity: &QuotaEntity) -> Option<&str> {
    let (_, name) = entity.iter().find(|(kind, _)| kind == USER)?;
    name.as_deref()
}
