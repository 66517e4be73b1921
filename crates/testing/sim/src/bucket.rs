//! An object store. Its requests and answers are lost, late, repeated and out of order. A request may take effect after
//! its sender has died.

use std::collections::BTreeMap;

use bytes::Bytes;
use strom_remote_log::backup::{
    BackupObjectId, FullLogUploadId, RestorePoint, RestorePointId, StoredSection,
};
use strom_types::{MetadataOffset, TopicIdPartition, WallMs};

use crate::disk::Entries;
use crate::message::{Addr, Body, BucketAnswer, BucketRequest, Object, ObjectName};
use crate::node_context::NodeContext;

#[derive(Default)]
pub(crate) struct Bucket {
    /// With their modification times.
    objects: BTreeMap<ObjectName, (Object, WallMs)>,
}

impl Bucket {
    pub(crate) fn receive(&mut self, ctx: &mut NodeContext, from: Addr, body: Body) {
        let Body::BucketRequest { call, request } = body else {
            return;
        };
        let answer = match request {
            BucketRequest::Get(name) => BucketAnswer::Found(self.get(name).cloned()),
            BucketRequest::List => {
                let listed = self
                    .objects
                    .iter()
                    .map(|(name, (_, modified))| (*name, *modified));
                BucketAnswer::Listed(listed.collect())
            }
            BucketRequest::Put(name, object) => {
                self.put(ctx, name, object);
                BucketAnswer::Done
            }
            BucketRequest::Delete(names) => {
                self.delete(ctx, names);
                BucketAnswer::Done
            }
        };
        ctx.send(Addr::Bucket, from, Body::BucketAnswer { call, answer });
    }

    fn put(&mut self, ctx: &mut NodeContext, name: ObjectName, object: Object) {
        let is_new = !self.objects.contains_key(&name);
        if is_new {
            let result = ctx.restore_points.record_upload(name, &object);
            ctx.invariants.check(format_args!("{name:?}"), result);
        }
        self.objects.insert(name, (object, ctx.wall(Addr::Bucket)));
        if is_new && let Some(id) = name.restore_point() {
            self.check(ctx, id);
        }
    }

    fn delete(&mut self, ctx: &mut NodeContext, mut names: Vec<ObjectName>) {
        names.retain(|name| self.objects.remove(name).is_some());
        let points = names.iter().filter_map(ObjectName::restore_point).count();
        ctx.restore_points.expired += u64::try_from(points).unwrap_or(0);
        // No restore point needs another one.
        if names.len() > points {
            self.check_all(ctx);
        }
    }

    /// Every restore point can be restored, even if the controllers have given it up.
    pub(crate) fn check_all(&self, ctx: &mut NodeContext) {
        self.restore_points().for_each(|id| self.check(ctx, id));
    }

    fn check(&self, ctx: &mut NodeContext, id: RestorePointId) {
        let result = match self.restore_point(id) {
            Some(point) => ctx.restore_points.check(&ctx.invariants, &point, self),
            None => Err("is damaged".to_owned()),
        };
        ctx.invariants.check(format_args!("{id:?}"), result);
    }

    fn get(&self, name: ObjectName) -> Option<&Object> {
        self.objects.get(&name).map(|(object, _)| object)
    }

    fn restore_point(&self, id: RestorePointId) -> Option<RestorePoint> {
        self.get(ObjectName::Backup(id.into()))?.restore_point()
    }

    fn restore_points(&self) -> impl Iterator<Item = RestorePointId> {
        self.objects.keys().filter_map(ObjectName::restore_point)
    }

    /// The last restore point.
    pub(crate) fn newest(&self) -> Option<RestorePoint> {
        self.restore_point(self.restore_points().max()?)
    }

    pub(crate) fn metadata(&self, index: MetadataOffset) -> Option<&Bytes> {
        match self.get(ObjectName::Backup(BackupObjectId::Metadata(index)))? {
            Object::Encoded(content) => Some(content),
            Object::Increments(_) | Object::Copy(_) => None,
        }
    }

    pub(crate) fn log_copy(&self, key: TopicIdPartition, id: FullLogUploadId) -> Option<&Entries> {
        match self.get(ObjectName::Copy(key, id))? {
            Object::Copy(entries) => Some(entries),
            Object::Encoded(_) | Object::Increments(_) => None,
        }
    }

    /// The increments of a partition with their records.
    pub(crate) fn sections(&self, key: TopicIdPartition) -> Vec<(StoredSection, &Entries)> {
        let increments = self
            .objects
            .iter()
            .filter_map(|(name, (object, _))| match (name, object) {
                (ObjectName::Backup(BackupObjectId::Increments(id)), Object::Increments(sections)) => {
                    Some((*id, sections))
                }
                _ => None,
            });
        let mut found = Vec::new();
        for (object, sections) in increments {
            for (section, entries) in sections.iter().filter(|(section, _)| section.partition == key) {
                let section = section.clone();
                found.push((StoredSection { object, section }, entries));
            }
        }
        found
    }
}
