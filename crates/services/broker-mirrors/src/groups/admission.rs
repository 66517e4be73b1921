//! Admits groups that want to begin here, once nothing changes their offsets at the source any more.

use std::sync::Arc;

use futures::future::join_all;
use strom_kafka_client::Client;
use strom_metadata::MirrorTopicImage;
use strom_types::quantity;
use tokio::time::timeout;

use super::super::gate::Admission;
use super::local_groups::LocalGroup;
use super::source_group::{SourceFault, SourceGroup};
use super::without_source::GroupEvidence;
use super::{CONCURRENT_MAX, GROUP_MAX, GroupCopier, followed_topic, mirrored_topic};

impl GroupCopier {
    /// Checks the groups whose members want to join here.
    pub(super) async fn admit_groups(&mut self) {
        let names = self.mirror.gate.due(self.now());
        if names.is_empty() {
            return;
        }
        let local = LocalGroup::read_all(self.broker.coordinators(), names.iter().cloned()).await;
        let client = self.mirror.source.client();
        for names in names.chunks(CONCURRENT_MAX) {
            let requests = names.iter().map(|name| request_group(&client, name));
            for (name, source) in names.iter().zip(join_all(requests).await) {
                let admission = match (local.get(name), source) {
                    (Some(local), Ok(source)) => self.judge(name, source, local).await,
                    // It has begun here before, and must not depend on the source.
                    (Some(local), Err(_)) if local.has_had_members => Admission::Begins,
                    (Some(local), Err(fault)) => self.judge_without_source(name, &fault, local),
                    // Another broker coordinates the group now.
                    (None, _) => Admission::Waits("its coordinator".to_owned()),
                };
                self.mirror.gate.decide(name, self.now(), admission);
            }
        }
    }

    async fn judge(&mut self, group: &str, mut source: SourceGroup, local: &LocalGroup) -> Admission {
        let image = self.broker.metadata().image();
        let name = Arc::clone(&self.mirror.settings.name);
        let lacks_topics = source
            .topics()
            .any(|topic| self.mirror.lacks_topic(&image, topic));
        let follows = |topic: &str| followed_topic(&image, &name, topic).is_some();
        if !lacks_topics && !source.topics().any(follows) {
            return Admission::Begins;
        }
        if source.members > 0 {
            let members = quantity(source.members, "member");
            return Admission::Waits(format!("the end of its {members} at the source"));
        }
        if source.offsets.has_unstable {
            return Admission::Waits("the end of a transaction at the source".to_owned());
        }
        if local.has_had_members {
            source.offsets.offsets.retain(|key, committed| {
                let here = local.offsets.get(key).copied();
                self.mirror.agreed.is_newer(group, key, committed.offset, here)
            });
        }
        match self.copy(group, &source.offsets, local, true).await {
            Ok(true) if !lacks_topics => Admission::Begins,
            Ok(_) => Admission::Waits("the copies of its topics".to_owned()),
            Err(problem) => Admission::Waits(format!("its offsets ({problem})")),
        }
    }

    fn judge_without_source(&self, group: &str, fault: &SourceFault, local: &LocalGroup) -> Admission {
        let image = self.broker.metadata().image();
        let mirror = &self.mirror.settings.name;
        let read = local.offsets.keys();
        let read = read.filter_map(|key| mirrored_topic(&image, mirror, &key.topic));
        let read: Vec<&MirrorTopicImage> = read.collect();
        let all: Vec<_> = image.mirrors().topics_of(mirror).collect();
        let mut existing = all.iter().filter(|topic| image.topic(topic.id).is_some());
        let evidence = GroupEvidence {
            was_listed: self.listed.as_ref().map(|groups| groups.contains(group)),
            is_unreachable: matches!(fault, SourceFault::Unreachable(_)),
            follows_source: read.iter().any(|topic| !topic.is_failed_over),
            is_failed_over: read.iter().any(|topic| topic.is_failed_over)
                || (!all.is_empty() && existing.all(|topic| topic.is_failed_over)),
        };
        match evidence.may_begin() {
            true => Admission::Begins,
            false => Admission::Waits(format!("the source ({fault})")),
        }
    }
}

async fn request_group(
    client: &Result<Arc<Client>, String>,
    group: &str,
) -> Result<SourceGroup, SourceFault> {
    let client = client
        .as_ref()
        .map_err(|problem| SourceFault::Refused(problem.clone()))?;
    match timeout(GROUP_MAX, SourceGroup::request(client, group)).await {
        Ok(found) => found.map_err(SourceFault::from),
        Err(_) => Err(SourceFault::Unreachable("it does not answer".to_owned())),
    }
}
