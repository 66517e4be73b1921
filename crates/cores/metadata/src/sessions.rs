//! Broker sessions of the active controller. Heartbeats renew them, and evidence of a dead process ends them.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use strom_types::{BrokerEpoch, BrokerId, MetadataOffset, Mono};

use crate::image::Image;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Session {
    epoch: BrokerEpoch,
    contact: Mono,
    /// The process is certainly dead, so the session ends at once.
    dead: bool,
    /// The last metadata entry that the broker has applied.
    applied: MetadataOffset,
}

/// Sessions of registered brokers. They are not replicated. A new leader starts a full session for every broker in
/// service, because it does not know the last heartbeats. Below feature level 10, a broker's lease counts from the sending
/// of its last answered heartbeat, so it never ends after the session.
#[derive(Clone, Debug)]
pub struct BrokerSessions {
    timeout: Duration,
    sessions: BTreeMap<BrokerId, Session>,
}

impl BrokerSessions {
    pub fn new(timeout: Duration) -> Self {
        BrokerSessions {
            timeout,
            sessions: BTreeMap::new(),
        }
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Starts a full session for every broker in service, because this controller is the new leader.
    pub fn restart(&mut self, image: &Image, now: Mono) {
        self.sessions.clear();
        for broker in image.live_brokers() {
            self.sessions.insert(broker.id, Session::new(broker.epoch, now));
        }
    }

    /// Updates the sessions after a commit. New registrations begin a session, and removed brokers lose theirs.
    pub fn follow(&mut self, image: &Image, now: Mono) {
        self.sessions.retain(|id, session| {
            image
                .broker(*id)
                .is_some_and(|broker| broker.epoch == session.epoch)
        });
        for broker in image.brokers() {
            // A fenced broker without a session has sent this leader no heartbeat.
            let registered_now =
                broker.epoch.get() >= 0 && i64::try_from(image.index.get()) == Ok(broker.epoch.get());
            if registered_now || !broker.fenced {
                self.sessions
                    .entry(broker.id)
                    .or_insert_with(|| Session::new(broker.epoch, now));
            }
        }
    }

    /// Records a heartbeat of the registered epoch.
    pub fn contact(&mut self, id: BrokerId, epoch: BrokerEpoch, applied: MetadataOffset, now: Mono) {
        let session = self
            .sessions
            .entry(id)
            .or_insert_with(|| Session::new(epoch, now));
        if session.epoch != epoch {
            *session = Session::new(epoch, now);
        }
        session.contact = session.contact.max(now);
        session.dead = false;
        session.applied = session.applied.max(applied);
    }

    /// Ends the session of a dead process: its heartbeat stream broke, and its address refuses connections.
    pub fn mark_dead(&mut self, id: BrokerId, epoch: BrokerEpoch) {
        if let Some(session) = self.sessions.get_mut(&id)
            && session.epoch == epoch
        {
            session.dead = true;
        }
    }

    /// Starts all sessions again after a pause of this process, in which it could not receive heartbeats.
    pub fn grant_full_sessions(&mut self, now: Mono) {
        for session in self.sessions.values_mut() {
            session.contact = session.contact.max(now);
        }
    }

    /// Whether the process with this epoch may still be running.
    pub fn is_alive(&self, id: BrokerId, epoch: BrokerEpoch, now: Mono) -> bool {
        self.sessions
            .get(&id)
            .is_some_and(|session| session.epoch == epoch && !self.is_over(session, now))
    }

    /// The next broker to fence. Dead processes come first, then the one with the oldest heartbeat.
    pub fn next_to_fence(&self, image: &Image, now: Mono) -> Option<(BrokerId, BrokerEpoch)> {
        self.unfenced(image)
            .filter(|(_, session)| self.is_over(session, now))
            .min_by_key(|(id, session)| (!session.dead, session.contact, *id))
            .map(|(id, session)| (id, session.epoch))
    }

    /// When the next session of a broker in service expires.
    pub fn next_expiry(&self, image: &Image) -> Option<Mono> {
        self.unfenced(image)
            .map(|(_, session)| session.end(self.timeout))
            .min()
    }

    /// The lowest index that all brokers in service have applied, without the broker `except`. `None` if there is no
    /// other broker.
    pub fn lowest_applied(&self, image: &Image, except: Option<BrokerId>) -> Option<MetadataOffset> {
        self.unfenced(image)
            .filter(|(id, _)| Some(*id) != except)
            .map(|(_, session)| session.applied)
            .min()
    }

    fn unfenced<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = (BrokerId, &'a Session)> + 'a {
        self.sessions
            .iter()
            .filter(|(id, session)| {
                image
                    .broker(**id)
                    .is_some_and(|broker| !broker.fenced && broker.epoch == session.epoch)
            })
            .map(|(id, session)| (*id, session))
    }

    fn is_over(&self, session: &Session, now: Mono) -> bool {
        session.end(self.timeout) <= now
    }
}

impl Session {
    fn new(epoch: BrokerEpoch, now: Mono) -> Self {
        Session {
            epoch,
            contact: now,
            dead: false,
            applied: MetadataOffset(0),
        }
    }

    fn end(&self, timeout: Duration) -> Mono {
        if self.dead {
            Mono(0)
        } else {
            self.contact + timeout
        }
    }
}
