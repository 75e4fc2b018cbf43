//! Checker for `register(etcd, key, address)`, which keeps a key only while its service is alive.
//!
//! An isolated service loses its key, and a crashed service's key remains until its lease expires.
//! Both cases are therefore checked only at the end.

use std::collections::BTreeMap;

use super::{Call, CallMode, Check, Checker, Plan, Violation};
use crate::describe::quoted;
use crate::sandbox::{Argument, Client};
use crate::schedule::Trigger::{Request, Write};
use crate::store::StoreState;

#[derive(Default)]
struct Service {
    was_registered: bool,
    had_fault: bool,
    is_dead: bool,
    has_crashed: bool,
    /// True from a crash until shortly after the restart, while the old lease may expire and delete
    /// the key. The grace period ends early if the service requests a deletion itself.
    is_in_grace_period: bool,
}

#[derive(Default)]
pub(super) struct RegistrationChecker {
    services: BTreeMap<Client, Service>,
}

fn service_key(client: Client) -> String {
    format!("/services/{client}")
}

fn service_address(client: Client) -> String {
    format!("{client}.example:80")
}

impl Checker for RegistrationChecker {
    fn plan(&self) -> Plan {
        // A service's third write is its first after it loses its key, so `Write(3)` injects a
        // second fault into the same service.
        let triggers = &[Write(2), Write(3), Write(1), Request(1), Request(2)];
        Plan::new("register", CallMode::Service, triggers)
    }

    fn begin_call(&mut self, Call { client, .. }: Call) -> Vec<Argument> {
        self.services.entry(client).or_default().is_dead = false;
        vec![
            Argument::Value(service_key(client).into()),
            Argument::Value(service_address(client).into()),
        ]
    }

    fn on_fault(&mut self, client: Client) {
        self.services.entry(client).or_default().had_fault = true;
    }

    fn on_crash(&mut self, client: Client) {
        let service = self.services.entry(client).or_default();
        service.is_dead = true;
        service.is_in_grace_period = true;
        service.has_crashed = true;
    }

    fn on_grace_period_end(&mut self, client: Client) {
        self.services.entry(client).or_default().is_in_grace_period = false;
    }

    fn on_revision(&mut self, store: &StoreState) -> Check {
        for (&client, service) in &mut self.services {
            let key = service_key(client);
            let is_listed = store.get(&key).is_some();
            if let Some(value) = store.get(&key).filter(|value| *value != service_address(client)) {
                return Err(format!("{key} is {}, not the service's address.", quoted(value)));
            }
            if service.was_registered
                && !is_listed
                && !service.had_fault
                && !service.is_in_grace_period
            {
                let state = match service.has_crashed {
                    true => format!("{client} runs again after its restart"),
                    false => format!("no fault hit {client}"),
                };
                return Err(format!(
                    "A healthy service has lost its key: {state}, but {key} is gone."
                ));
            }
            service.was_registered = is_listed;
        }
        Ok(())
    }

    fn check_final_state(&self, store: &StoreState) -> Result<(), Violation> {
        for (&client, service) in &self.services {
            let key = service_key(client);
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
            return Violation::at_key(Some(client), &key, sentence);
        }
        Ok(())
    }
}
