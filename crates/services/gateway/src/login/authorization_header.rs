//! Checks the credentials in HTTP's `Authorization` header. They pass through the listener's SASL mechanisms, so the same
//! users and tokens are valid.

use base64::prelude::{BASE64_STANDARD, Engine};
use strom_metadata::Image;
use strom_security::Principal;
use strom_security::scram::ClientExchange;
use strom_tasks::random_id;
use strom_types::WallMs;

use super::Sasl;
use super::exchange::{AuthenticatedClient, Exchange, LoginContext, LoginFailure, Step};

impl Sasl {
    /// Returns the user, and when the credential expires. Takes milliseconds.
    pub(crate) fn check_authorization(
        &self,
        header: &str,
        image: &Image,
        now: WallMs,
    ) -> Result<(Principal, Option<WallMs>), LoginFailure> {
        let context = LoginContext {
            sasl: self,
            image,
            now,
        };
        let credentials = Credentials::parse(header);
        let mut failure = LoginFailure::disclosed(
            "the listener does not accept this kind of credentials".to_owned(),
            None,
        );
        for (_, exchange) in self.mechanisms().filter_map(|name| self.exchange(name)) {
            match credentials
                .as_ref()
                .and_then(|credentials| credentials.log_in(exchange, &context))
            {
                Some(Ok(client)) => return Ok((client.principal, client.expires_ms.map(WallMs))),
                Some(Err(refusal)) => {
                    let client_message = "The user name, the password or the token is wrong".to_owned();
                    failure = LoginFailure {
                        client_message,
                        ..refusal
                    };
                }
                None => {}
            }
        }
        Err(failure)
    }
}

enum Credentials {
    Basic { user: String, password: String },
    Bearer(String),
}

impl Credentials {
    fn parse(header: &str) -> Option<Self> {
        let (scheme, value) = header.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("Bearer") {
            return Some(Credentials::Bearer(value.trim().to_owned()));
        }
        let pair = String::from_utf8(BASE64_STANDARD.decode(value.trim()).ok()?).ok()?;
        let (user, password) = pair.split_once(':')?;
        scheme.eq_ignore_ascii_case("Basic").then(|| Credentials::Basic {
            user: user.to_owned(),
            password: password.to_owned(),
        })
    }

    /// Plays the client's part of an exchange. `None` if the mechanism is for another kind of credentials.
    fn log_in(
        &self,
        exchange: Exchange,
        context: &LoginContext<'_>,
    ) -> Option<Result<AuthenticatedClient, LoginFailure>> {
        let last = match (self, &exchange) {
            (Credentials::Bearer(token), Exchange::Bearer) => {
                exchange.step(format!("n,,\x01auth=Bearer {token}\x01\x01").as_bytes(), context)
            }
            (Credentials::Basic { user, password }, Exchange::Plain) => {
                exchange.step(format!("\0{user}\0{password}").as_bytes(), context)
            }
            (Credentials::Basic { user, password }, Exchange::ScramFirst(mechanism)) => {
                let nonce = random_id().simple().to_string();
                let (client, first) = ClientExchange::begin(*mechanism, user, password, &nonce);
                match exchange.step(&first, context) {
                    Ok(Step::Challenge(challenge, exchange)) => {
                        exchange.step(&client.prove(&challenge).ok()?.1, context)
                    }
                    ended => ended,
                }
            }
            _ => return None,
        };
        match last {
            Ok(Step::Done(client)) => Some(Ok(client)),
            Ok(Step::Challenge(..)) => None,
            Err(failure) => Some(Err(failure)),
        }
    }
}
