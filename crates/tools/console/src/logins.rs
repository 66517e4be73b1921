//! What browsers have logged in to, by the secret in their cookie.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use strom_locks::Mutex;
use strom_tasks::Shutdown;
use strom_types::Mono;
use uuid::Uuid;

use crate::cookies::cookie_values;

const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
const AGE_MAX: Duration = Duration::from_secs(12 * 3600);
const LOGINS_MAX: usize = 1000;
/// A user who exceeds this only ends their own logins.
const USER_LOGINS_MAX: usize = 10;

struct Login<T> {
    user: String,
    value: Arc<T>,
    /// Is triggered when the login ends.
    end: Shutdown,
    begun: Mono,
    last_used: Mono,
}

impl<T> Login<T> {
    fn has_expired(&self, now: Mono) -> bool {
        now.since(self.last_used) > IDLE_MAX || now.since(self.begun) > AGE_MAX
    }
}

pub(crate) struct Logins<T> {
    /// The name of the cookie.
    cookie: &'static str,
    open: Mutex<BTreeMap<String, Login<T>>>,
}

impl<T> Logins<T> {
    pub(crate) fn new(cookie: &'static str) -> Self {
        Logins {
            cookie,
            open: Mutex::default(),
        }
    }

    /// Adds a login and returns its secret. If there are too many, the one that was idle for longest ends. `user`
    /// identifies the user.
    pub(crate) fn open(&self, user: &str, value: T, end: Shutdown, now: Mono) -> String {
        // Two random UUIDs have 244 random bits.
        let secret = format!("{}{}", Uuid::new_v4().simple(), Uuid::new_v4().simple());
        let mut open = self.open.lock();
        let of_user = open.values().filter(|login| login.user == user);
        if of_user.count() >= USER_LOGINS_MAX {
            end_idlest(&mut open, |login| login.user == user);
        } else if open.len() >= LOGINS_MAX {
            end_idlest(&mut open, |_| true);
        }
        let login = Login {
            user: user.to_owned(),
            value: Arc::new(value),
            end,
            begun: now,
            last_used: now,
        };
        open.insert(secret.clone(), login);
        secret
    }

    pub(crate) fn find(&self, headers: &HeaderMap, now: Mono) -> Option<Arc<T>> {
        let mut open = self.open.lock();
        let secret = cookie_values(headers, self.cookie).find(|secret| open.contains_key(*secret))?;
        let login = open.get_mut(secret).filter(|login| !login.has_expired(now))?;
        login.last_used = now;
        Some(Arc::clone(&login.value))
    }

    /// Those that have not expired.
    pub(crate) fn all(&self, now: Mono) -> Vec<Arc<T>> {
        let open = self.open.lock();
        let open = open.values().filter(|login| !login.has_expired(now));
        open.map(|login| Arc::clone(&login.value)).collect()
    }

    /// Ends the login of a browser.
    pub(crate) fn close(&self, headers: &HeaderMap) {
        let mut open = self.open.lock();
        for secret in cookie_values(headers, self.cookie) {
            end_login(open.remove(secret));
        }
    }

    /// Ends logins that have expired, and those that `is_over` selects.
    pub(crate) fn sweep(&self, now: Mono, is_over: impl Fn(&T) -> bool) {
        self.open.lock().retain(|_, login| {
            let is_open = !login.has_expired(now) && !is_over(&login.value);
            if !is_open {
                login.end.trigger("the login has expired");
            }
            is_open
        });
    }
}

/// Ends the login that was idle for longest, among those that `is_eligible` selects.
fn end_idlest<T>(open: &mut BTreeMap<String, Login<T>>, is_eligible: impl Fn(&Login<T>) -> bool) {
    let eligible = open.iter().filter(|(_, login)| is_eligible(login));
    let idlest = eligible.min_by_key(|(_, login)| login.last_used);
    if let Some(secret) = idlest.map(|(secret, _)| secret.clone()) {
        end_login(open.remove(&secret));
    }
}

fn end_login<T>(login: Option<Login<T>>) {
    if let Some(login) = login {
        login.end.trigger("the login has ended");
    }
}

#[cfg(test)]
mod tests {
    use axum::http::header;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn headers(cookies: &str) -> HeaderMap {
        HeaderMap::from_iter([(header::COOKIE, cookies.parse().unwrap())])
    }

    #[test]
    fn a_login_ends_when_it_is_idle_or_old() {
        let logins = Logins::new("name");
        let end = Shutdown::new();
        let secret = logins.open("alice", 1, end.clone(), Mono(0));
        let browser = headers(&format!("name=unknown; other=1; name={secret}"));
        let mut now = Mono(0) + IDLE_MAX;
        assert_eq!(logins.find(&browser, now).as_deref(), Some(&1));
        assert!(logins.find(&headers("name=unknown"), now).is_none());
        while now.since(Mono(0)) < AGE_MAX {
            assert!(logins.find(&browser, now).is_some());
            now = now + IDLE_MAX;
        }
        logins.sweep(now, |_| false);
        assert!(!end.is_triggered());
        assert!(logins.find(&browser, now + SECOND).is_none());
        logins.sweep(now + SECOND, |_| false);
        assert!(end.is_triggered() && logins.all(now).is_empty());
    }

    #[test]
    fn the_idlest_login_makes_room_for_a_new_one() {
        let logins = Logins::new("name");
        let (first, second) = (Shutdown::new(), Shutdown::new());
        let secret = logins.open("0", 0, first.clone(), Mono(0));
        logins.open("1", 1, second.clone(), Mono(1));
        logins.find(&headers(&format!("name={secret}")), Mono(2)).unwrap();
        for number in 2..=LOGINS_MAX {
            logins.open(&number.to_string(), number, Shutdown::new(), Mono(3));
        }
        assert!(second.is_triggered() && !first.is_triggered());
        logins.close(&headers(&format!("name={secret}")));
        assert!(first.is_triggered());
    }

    #[test]
    fn a_user_with_many_logins_does_not_end_those_of_others() {
        let logins = Logins::new("name");
        let (bob, alice) = (Shutdown::new(), Shutdown::new());
        logins.open("bob", (), bob.clone(), Mono(0));
        logins.open("alice", (), alice.clone(), Mono(1));
        for _ in 0..LOGINS_MAX {
            logins.open("alice", (), Shutdown::new(), Mono(2));
        }
        assert!(alice.is_triggered() && !bob.is_triggered());
        assert_eq!(logins.all(Mono(2)).len(), 1 + USER_LOGINS_MAX);
    }
}
