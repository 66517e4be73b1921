//! Copies the ACLs and quotas of the source cluster, except those of the mirror's user.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Args;
use strom_security::acl::{AclBinding, ResourceType};
use strom_types::quantity;

use super::CreateArgs;
use crate::args::ConnectionArgs;
use crate::exit::Error;
use crate::kafka::admin::acls::{AclSupport, name_of};
use crate::kafka::admin::mirrors::STANDBY_MIRRORS_LEVEL;
use crate::kafka::admin::quotas::{QuotaEntity, USER};
use crate::kafka::{Deadline, KafkaError};
use crate::output::Output;
use crate::verbs::mirror::acl_plan::{AclScope, LocalResources, remove_refused, surplus_warning};
use crate::verbs::mirror::source::{
    SourceArgs, SourceCluster, acls, check_identity, cluster_id, find_mirror, is_for,
};

/// How long a new mirror may take to store the id of its source.
const FIRST_CONTACT_WAIT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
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
    /// the brokers' files]
    #[arg(long, value_name = "NAME")]
    pub(super) mirror_user: Option<String>,
    #[command(flatten)]
    pub(super) source: SourceArgs,
}

#[derive(Debug, thiserror::Error)]
enum CopyError {
    /// That user has wide rights, and must not get them here.
    #[error("the mirror's user is unknown; name it with --mirror-user")]
    UnknownUser,
    #[error(transparent)]
    Command(#[from] Error),
    #[error("in the source cluster: {0}")]
    Source(KafkaError),
    #[error("in this cluster: {0}")]
    Here(#[from] KafkaError),
}

pub(super) struct AccessCopy<'a> {
    args: &'a CreateArgs,
    source: SourceCluster,
    here: SourceCluster,
    mirror_user: Option<&'a str>,
    /// The mirror has existed before this command, so an ACL may be missing on purpose.
    is_repeated: bool,
}

impl<'a> AccessCopy<'a> {
    /// Call this before the mirror is created. `None` if the operator has opted out.
    pub(super) async fn prepare(
        args: &'a CreateArgs,
        mirror_user: Option<&'a str>,
        connect: &ConnectionArgs,
    ) -> Result<Option<Self>, Error> {
        if args.access.no_acls && args.access.no_quotas {
            return Ok(None);
        }
        let source = args.access.source.unverified_cluster(&args.mirror, connect)?;
        let here = SourceCluster::here(connect);
        let is_repeated = find_mirror(&args.mirror, &here.client).await?.is_some();
        Ok(Some(AccessCopy {
            args,
            source,
            here,
            mirror_user,
            is_repeated,
        }))
    }

    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Error> {
        self.verify_source().await?;
        // The new ACLs could take away this user's right to set quotas.
        if !self.args.access.no_quotas {
            self.report("quota", self.quotas().await, output);
        }
        if !self.args.access.no_acls {
            let copied = Box::pin(self.acls(output)).await;
            self.report("ACL", copied, output);
        }
        Ok(())
    }

    /// Waits until the mirror has the id of its source, if it can get one.
    async fn verify_source(&self) -> Result<(), Error> {
        let (source, here) = (&self.source.client, &self.here.client);
        let needs_id = !self.args.dry_run
            && cluster_id(source).await?.is_some()
            && here.has_finalized_level(STANDBY_MIRRORS_LEVEL).await?;
        let deadline = Deadline::after(FIRST_CONTACT_WAIT);
        while !deadline.has_passed() {
            let mirror = find_mirror(&self.args.mirror, here).await?.unwrap_or_default();
            check_identity(&mirror, source, here).await?;
            if !needs_id || mirror.source_cluster_id.is_some() {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(Error::Failed {
            message: "the brokers have not reached the source cluster yet, so its id is unknown".to_owned(),
            hint: None,
        })
    }

    fn report(&self, noun: &str, copied: Result<usize, CopyError>, output: &mut Output) {
        let verb = if self.args.dry_run { "would copy" } else { "copied" };
        match copied {
            Ok(0) => {}
            Ok(count) => output.note(&format!("{verb} {}", quantity(count, noun))),
            Err(error) => output.note(&format!("warning: {noun}s are not copied: {error}")),
        }
    }

    /// Returns the number of new ACLs.
    async fn acls(&self, output: &mut Output) -> Result<usize, CopyError> {
        let mut of_source = acls(&self.source.client).await.map_err(CopyError::Source)?;
        let of_here = acls(&self.here.client).await?;
        if of_source == of_here {
            return Ok(0);
        }
        let scope = self.scope().await?;
        if self.is_repeated
            && let Some(warning) = surplus_warning(&scope.surplus(&of_here, &of_source))
        {
            output.note(&warning);
        }
        of_source.retain(|acl| !is_for(acl, self.mirror_user));
        let mut missing = scope.select(&of_source);
        let refused = remove_refused(&mut missing, AclSupport::fetch(&self.here.client).await?);
        if !refused.is_empty() {
            output.note(&format!(
                "warning: these ACLs are not copied. Remove the causes and run this command again, or add replacements with \
                 `strom acl add`. Until then, allow.everyone.if.no.acl.found=true may leave their resources open:\n  {}",
                refused.join("\n  ")
            ));
        }
        missing.retain(|acl| !of_here.contains(acl));
        if missing.is_empty() {
            return Ok(0);
        }
        if self.mirror_user.is_none() {
            return Err(CopyError::UnknownUser);
        }
        self.confirm(&missing, &scope, output).await?;
        if !self.args.dry_run {
            // A request can fail in part, so ALLOW rules are sent only after all DENY rules exist.
            let by_permission = missing.chunk_by(|one, next| one.permission == next.permission);
            let chunks = Vec::from_iter(by_permission.flat_map(|acls| acls.chunks(ACLS_MAX)));
            for chunk in chunks {
                let outcomes = self.here.client.create_acls(chunk).await?;
                outcomes.into_iter().try_for_each(|created| created)?;
            }
        }
        Ok(missing.len())
    }

    /// The answer applies to all ACLs, because a part of them could allow more than the source does.
    async fn confirm(
        &self,
        missing: &[AclBinding],
        scope: &AclScope,
        output: &mut Output,
    ) -> Result<(), Error> {
        let (doubt, names) = if self.is_repeated {
            (
                "may have been removed here on purpose",
                Vec::from_iter(missing.iter().map(name_of)),
            )
        } else {
            let local = self.local_resources(scope).await?;
            let affecting = missing.iter().filter(|acl| local.may_be_affected_by(acl));
            (
                "may also affect resources outside the mirror",
                affecting.map(name_of).collect(),
            )
        };
        if names.is_empty() {
            return Ok(());
        }
        output.note(&format!(
            "these ACLs of the source cluster {doubt}:\n  {}",
            names.join("\n  ")
        ));
        let unasked = "they need a confirmation; run this command again with --yes";
        output.ask("Copy the ACLs?", self.args.yes || self.args.dry_run, unasked)
    }

    async fn scope(&self) -> Result<AclScope, CopyError> {
        let copied = &self.args.copied;
        let scope = AclScope::fetch(&self.source, copied.topic_filter()?, copied.group_filter()?);
        scope.await.map_err(CopyError::Source)
    }

    async fn local_resources(&self, scope: &AclScope) -> Result<LocalResources, KafkaError> {
        let mut local = LocalResources::default();
        for kind in [
            ResourceType::Topic,
            ResourceType::Group,
            ResourceType::TransactionalId,
        ] {
            if matches!(self.here.hides(kind).await, Ok(false))
                && let Ok(names) = self.here.names(kind).await
            {
                local.0.insert(kind, names);
            }
        }
        // The mirror has begun to create its topics and groups.
        let mirror = find_mirror(&self.args.mirror, &self.here.client).await?;
        for topic in mirror.unwrap_or_default().mirror_topics {
            local.remove(ResourceType::Topic, &topic.topic);
        }
        for group in scope
            .groups
            .iter()
            .filter(|group| scope.group_filter.selects(group))
        {
            local.remove(ResourceType::Group, group);
        }
        Ok(local)
    }

    /// Returns the number of new quotas. A quota that is set here keeps its value.
    async fn quotas(&self) -> Result<usize, CopyError> {
        let all = QuotaEntity::new();
        let mut missing = self
            .source
            .client
            .describe_quotas(&all)
            .await
            .map_err(CopyError::Source)?;
        let of_here = self.here.client.describe_quotas(&all).await?;
        let of_here: BTreeSet<_> = of_here.iter().map(|(entity, key, _)| (entity, key)).collect();
        missing.retain(|(entity, key, _)| !of_here.contains(&(entity, key)));
        if missing.iter().any(|(entity, ..)| named_user(entity).is_some()) {
            let user = self.mirror_user.ok_or(CopyError::UnknownUser)?;
            missing.retain(|(entity, ..)| named_user(entity) != Some(user));
        }
        if !self.args.dry_run {
            for (entity, key, limit) in &missing {
                self.here
                    .client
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
