//! Sends the same random operations as JSON to the gateways of two Coracle servers, a native one
//! and one at the edge. Operations without a path in the gateway, or whose result depends on a
//! watcher, are left out.

use anyhow::{Context, Result, ensure};

use super::generate::Generator;
use super::json::JsonClient;
use super::leases::LeaseAliases;
use super::model::Model;
use super::normalise::normalise;
use super::operation::{Operation, Outcome};

/// Leases with a shorter TTL, in seconds, might expire between two operations.
const MIN_TTL: i64 = 60;
/// The lowest percentage of operations that must succeed.
const MIN_SUCCESS_PERCENT: usize = 50;

struct Server {
    client: JsonClient,
    leases: LeaseAliases,
}

impl Server {
    /// Executes `operation`; returns the response with lease ids replaced by their aliases.
    async fn execute(&mut self, operation: &Operation, next_lease: i64) -> Option<Result<Outcome>> {
        let mut operation = operation.clone();
        self.leases.to_server(&mut operation);
        let mut outcome = self.client.call(&operation).await?;
        if let (Operation::LeaseGrant(request), Ok(Outcome::LeaseGrant(reply))) =
            (&operation, &outcome)
            && request.id == 0
        {
            self.leases.register(next_lease, reply.id);
        }
        if let Ok(outcome) = &mut outcome {
            self.leases.from_server(outcome);
        }
        Some(outcome)
    }
}

/// Executes `operations` random operations, generated from `seed`, against both addresses.
///
/// # Errors
/// At the first difference between the responses, or if too few operations succeed.
pub async fn compare(addresses: [&str; 2], seed: u64, operations: usize) -> Result<()> {
    let mut generator = Generator::new(seed);
    let mut model = Model::new();
    let server = |address| {
        let client = JsonClient::with_address(address)?;
        anyhow::Ok(Server { client, leases: LeaseAliases::default() })
    };
    let (mut reference, mut subject) = (server(addresses[0])?, server(addresses[1])?);
    let (mut compared, mut succeeded) = (0, 0);
    while compared < operations {
        let operation = generator.next(&model);
        if matches!(&operation, Operation::LeaseGrant(request) if request.ttl < MIN_TTL) {
            continue;
        }
        let name = model.next_lease_alias;
        let (expected, actual) =
            tokio::join!(reference.execute(&operation, name), subject.execute(&operation, name));
        let Some(expected) = expected else { continue };
        let actual = actual.context("both have the same paths")?;
        let (mut expected, mut actual) = (expected?, actual?);
        for outcome in [&mut expected, &mut actual] {
            normalise(&operation, outcome);
            if let Outcome::MemberList(reply) = outcome {
                reply.members.iter_mut().for_each(|member| member.name.clear());
            }
        }
        ensure!(
            expected == actual,
            "operation {compared} of seed {seed} differs: {operation:?}\n  \
             expected {expected:?}\n  answered {actual:?}"
        );
        model.observe(&operation, &mut expected);
        compared += 1;
        succeeded += usize::from(actual.is_ok());
    }
    let percent = succeeded * 100 / compared.max(1);
    println!("{compared} operations, {percent} % successful");
    ensure!(percent >= MIN_SUCCESS_PERCENT, "only {percent} % of the operations succeeded");
    Ok(())
}
