//! An object store. Its requests and answers are lost, late, repeated and out of order. A request may take effect after
//! its sender has died.

use strom_backup::RestorePointId;

use crate::bucket::Bucket;
use crate::message::{Addr, Body, BucketAnswer, BucketRequest, Object, ObjectName};
use crate::node_context::NodeContext;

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
}
