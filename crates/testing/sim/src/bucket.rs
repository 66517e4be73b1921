//! An object store. Its requests and answers are lost, late, repeated and out of order. A request may take effect after
//! its sender has died.

use std::collections::BTreeMap;

use bytes::Bytes;
use strom_remote_log::backup::{BackupObjectId, RestorePoint, StoredSection};

use crate::disk::Entries;
use crate::message::{Addr, Body, BucketRequest, Object};
use crate::node_context::NodeContext;

#[derive(Default)]
pub(crate) struct Bucket {
    objects: BTreeMap<BackupObjectId, Object>,
}

impl Bucket {
    pub(crate) fn receive(&mut self, ctx: &mut NodeContext, from: Addr, body: Body) {
        let Body::BucketRequest { call, request } = body else {
            return;
        };
        let found = match request {
            BucketRequest::Get(id) => self.objects.get(&id).cloned(),
            BucketRequest::Put(id, object) => {
                let is_new = self.objects.insert(id, object).is_none();
                if let BackupObjectId::RestorePoint(_) = id
                    && is_new
                {
                    self.check(ctx, id);
                }
                None
            }
        };
        ctx.send(Addr::Bucket, from, Body::BucketAnswer { call, found });
    }

    fn check(&self, ctx: &mut NodeContext, id: BackupObjectId) {
        let result = match self.restore_point(id) {
            Some(point) => {
                let metadata = self.encoded(BackupObjectId::Metadata(point.metadata));
                let facts = &mut ctx.restore_points;
                facts.stored(&ctx.invariants, &point, metadata, self.sections())
            }
            None => Err("is damaged".to_owned()),
        };
        ctx.invariants.check(format_args!("{id:?}"), result);
    }

    fn encoded(&self, id: BackupObjectId) -> Option<&Bytes> {
        match self.objects.get(&id)? {
            Object::Encoded(content) => Some(content),
            Object::Increments(_) => None,
        }
    }

    fn restore_point(&self, id: BackupObjectId) -> Option<RestorePoint> {
        RestorePoint::decode(self.encoded(id)?).ok()
    }

    /// The last restore point.
    pub(crate) fn newest(&self) -> Option<RestorePoint> {
        let points = self.objects.keys().filter_map(|id| match id {
            BackupObjectId::RestorePoint(id) => Some(*id),
            _ => None,
        });
        self.restore_point(points.max()?.into())
    }

    /// All increments with their records.
    fn sections(&self) -> impl Iterator<Item = (StoredSection, &Entries)> {
        let increments = self.objects.iter().filter_map(|(id, object)| match (id, object) {
            (BackupObjectId::Increments(id), Object::Increments(sections)) => Some((*id, sections)),
            _ => None,
        });
        increments.flat_map(|(object, sections)| {
            sections.iter().map(move |(section, entries)| {
                let section = section.clone();
                (StoredSection { object, section }, entries)
            })
        })
    }
}
