//! `register(etcd, key, address)`: the key exists while its service lives, and not long after.
//!
//! A service that is cut off loses its key, and the key of a dead one outlasts it. Both are
//! therefore judged only at the end.

use std::collections::BTreeMap;

use super::{Call, Calls, Check, Checker, Flaw, Plan};
use crate::describe::quoted;
use crate::sandbox::{Argument, Client};
use crate::schedule::Aim::{Request, Write};
use crate::store::Store;

#[derive(Default)]
struct Service {
    was_listed: bool,
    is_disturbed: bool,
    is_dead: bool,
    has_crashed: bool,
    /// From a crash until shortly after the restart, the former lease may take the key with it.
    /// That does not excuse a service that deletes the key itself.
    is_starting: bool,
}

#[derive(Default)]
pub(super) struct Registry {
    services: BTreeMap<Client, Service>,
}

fn key(client: Client) -> String {
    format!("/services/{client}")
}

fn address(client: Client) -> String {
    format!("{client}.example:80")
}

impl Checker for Registry {
    fn plan(&self) -> Plan {
        // The third write is the first one after a loss, so two faults hit the same service.
        let aims = &[Write(2), Write(3), Write(1), Request(1), Request(2)];
        Plan::new("register", Calls::Service, aims)
    }

    fn begin(&mut self, Call { client, .. }: Call) -> Vec<Argument> {
        self.services.entry(client).or_default().is_dead = false;
        vec![Argument::Value(key(client).into()), Argument::Value(address(client).into())]
    }

    fn disturbed(&mut self, client: Client) {
        self.services.entry(client).or_default().is_disturbed = true;
    }

    fn crashed(&mut self, client: Client) {
        let service = self.services.entry(client).or_default();
        service.is_dead = true;
        service.is_starting = true;
        service.has_crashed = true;
    }

    fn settled(&mut self, client: Client) {
        self.services.entry(client).or_default().is_starting = false;
    }

    fn changed(&mut self, store: &Store) -> Check {
        for (&client, service) in &mut self.services {
            let key = key(client);
            let is_listed = store.get(&key).is_some();
            if let Some(value) = store.get(&key).filter(|value| *value != address(client)) {
                return Err(format!("{key} is {}, not the service's address.", quoted(value)));
            }
            if service.was_listed && !is_listed && !service.is_disturbed && !service.is_starting {
                let state = match service.has_crashed {
                    true => format!("{client} runs again after its restart"),
                    false => format!("no fault hit {client}"),
                };
                return Err(format!(
                    "A healthy service has lost its key: {state}, but {key} is gone."
                ));
            }
            service.was_listed = is_listed;
        }
        Ok(())
    }

    fn finish(&self, store: &Store) -> Result<(), Flaw> {
        for (&client, service) in &self.services {
            let key = key(client);
            let sentence = match store.get(&key) {
                Some(_) if service.is_dead => {
                    format!("A dead service stays listed: {client} has crashed, but {key} remains.")
                }
                None if !service.is_dead => format!(
                    "A live service is not listed: {client} is running and can reach etcd, but \
                     {key} is missing."
                ),
                _ => continue,
            };
            return Flaw::of(Some(client), &key, sentence);
        }
        Ok(())
    }
}
