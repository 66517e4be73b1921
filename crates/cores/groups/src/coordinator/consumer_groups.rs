//! Requests of members to consumer groups.

use strom_types::RequestId;

use super::Coordinator;
use crate::context::Step;
use crate::event::{Event, JoinGroup};
use crate::modern_group::{ModernGroup, ParkedEvent};

impl Coordinator {
    /// Handles a member's request to a consumer group. Classic requests come from members that are not upgraded yet.
    pub(crate) fn handle_for_consumer_group(&mut self, step: &mut Step<'_>, event: Event) {
        match event {
            Event::ConsumerGroupHeartbeat(request, heartbeat) => {
                self.on_consumer_group_heartbeat(step, request, heartbeat);
            }
            Event::StreamsGroupHeartbeat(request, heartbeat) => {
                self.on_streams_group_heartbeat(step, request, *heartbeat);
            }
            Event::JoinGroup(request, join) => self.on_join_group(step, request, join),
            Event::SyncGroup(request, sync) => {
                let group_id = sync.group_id.as_str();
                self.groups
                    .with_consumer_group(step, group_id, |group, cx| group.on_sync(cx, request, &sync));
            }
            Event::Heartbeat(request, heartbeat) => {
                self.groups
                    .with_consumer_group(step, &heartbeat.group_id, |group, cx| {
                        group.on_classic_heartbeat(cx, request, &heartbeat);
                    });
            }
            Event::LeaveGroup(request, leave) => {
                let group_id = leave.group_id.clone();
                self.groups
                    .with_consumer_group(step, &group_id, |group, cx| group.on_leave(cx, request, leave));
            }
            Event::ShareGroup {
                request,
                group_id,
                action,
            } => self.on_share_group_request(step, request, &group_id, action),
            _ => {}
        }
    }

    /// Handles a classic member's JoinGroup that has passed the checks common to all groups.
    pub(crate) fn join_consumer_group(&mut self, step: &mut Step<'_>, request: RequestId, join: JoinGroup) {
        let group_id = join.group_id.clone();
        self.groups.with_consumer_group(step, &group_id, |group, cx| {
            if group.latest.members.is_empty() && !group.is_touched() {
                // The first member decides which protocol the group uses.
                group.become_classic(cx);
                let event = Event::JoinGroup(request, join);
                group.queue.park(ParkedEvent::Request(Box::new(event)));
            } else {
                group.on_join(cx, request, join);
            }
        });
    }
}
