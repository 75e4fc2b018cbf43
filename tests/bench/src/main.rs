//! Puts load on an etcd v3 server, and compares Coracle with etcd.
//!
//! | command | does |
//! |---|---|
//! | `coracle-bench summary` | runs the next three commands, `capacity`, `large` and `compare` |
//! | `coracle-bench kubernetes` | compares Kubernetes workloads (objects of 2 to 20 kB), fairness |
//! | `coracle-bench patterns` | compares the workloads of etcd's benchmark tool, and disk wear |
//! | `coracle-bench distance` | compares latency and failover time with network delay |
//! | `coracle-bench floods` | compares a quiet client's latency while another client floods |
//! | `coracle-bench work` | compares latency during bulk deletions and lease expiry |
//! | `coracle-bench growth` | measures Coracle with stores of several gigabytes |
//! | `coracle-bench capacity` | measures compaction and catch-up of large Kubernetes clusters |
//! | `coracle-bench audit` | measures the overhead of the audit log |
//! | `coracle-bench recheck` | measures latency while watchers' permissions are rechecked |
//! | `coracle-bench standby` | measures a standby of etcd: lag, cost, latency and switchover |
//! | `coracle-bench load` | runs one workload against the endpoints of any server |
//! | `coracle-bench compare` | runs the same workloads on both servers, and writes a report |
//! | `coracle-bench h2load` | measures both servers' CPU per operation under nghttp2's h2load |
//! | `coracle-bench scale` | measures Coracle with growing numbers of keys, leases and watchers |
//! | `coracle-bench large` | compares memory, restarts and ranges with a million keys |
//!
//! # How it measures
//!
//! The load generator runs on the same machine as the server and must therefore use little CPU: it
//! writes gRPC's frames itself on the `h2` crate ([`client`]), and all clients are tasks of one
//! thread. Requests per second depend on which other programs use the cores. **Server CPU per
//! operation** ([`process`]) depends on them much less, and the ratio of two systems measured in
//! one run least of all.
//!
//! In a *closed loop*, each client sends its next request when it has the response to the previous
//! one. This finds the highest throughput, but its latencies make a server that stalls look good,
//! since waiting clients send nothing. An *open loop* has a fixed schedule: request *i* is due at
//! *i / rate*, and its latency counts from that moment, even if it is sent later (no coordinated
//! omission).
//!
//! The speed of a disk changes from minute to minute. The two systems therefore run each workload
//! alternately, round by round ([`compare`]).

mod audit;
mod client;
mod cluster;
mod compare;
mod distance;
mod document;
mod floods;
mod h2load;
mod kubernetes;
mod large;
mod load;
mod machine;
mod meter;
mod overhead;
mod patterns;
mod process;
mod recheck;
mod report;
mod scale;
mod schedule;
mod standby;
mod summary;
mod watch;
mod work;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

/// Measures etcd v3 servers.
#[derive(Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run kubernetes, patterns, distance, capacity, large and compare, and write their tables.
    Summary(summary::Options),
    /// Measure Coracle and etcd with Kubernetes-sized objects.
    Kubernetes(kubernetes::Options),
    /// Measure both with the workloads of etcd's benchmark, and their memory and disk wear.
    Patterns(patterns::Options),
    /// Measure latency and failover time of Coracle and etcd with network delay between the
    /// members.
    Distance(distance::Options),
    /// Measure a quiet client's latency during a flood, and the accuracy of rate limits.
    Floods(floods::Options),
    /// Measure latency during bulk deletions, mass lease expiry and a leader change.
    Work(work::Options),
    /// Measure one member of Coracle with stores of several gigabytes.
    Growth(kubernetes::growth::Options),
    /// Measure compaction and catch-up of large Kubernetes clusters.
    Capacity(kubernetes::capacity::Options),
    /// Measure three members of both at 500, 2,000 and 5,000 updates per second.
    Steady(kubernetes::capacity::Options),
    /// Measure the overhead of a continuous backup, and how long restores take.
    Backup(kubernetes::backup::Options),
    /// Measure the overhead of the audit log.
    Audit(audit::Options),
    /// Measure latency while 100,000 watchers are rechecked after a role change.
    Recheck(recheck::Options),
    /// Measure a standby of etcd, and a switchover to it.
    Standby(standby::Options),
    /// Run one workload against running members.
    Load(load::Options),
    /// Run the same workloads on Coracle and etcd and write a report.
    Compare(compare::Options),
    /// Measure the server CPU per operation of Coracle and etcd under h2load.
    H2load(h2load::Options),
    /// Measure one member of Coracle with growing numbers of keys, leases and watchers.
    Scale(scale::Options),
    /// Measure memory, restarts and lists of both with a million keys.
    Large(large::Options),
}

fn main() -> ExitCode {
    let outcome = match Arguments::parse().command {
        Command::Summary(options) => summary::main(&options),
        Command::Kubernetes(options) => kubernetes::main(&options),
        Command::Patterns(options) => patterns::main(&options),
        Command::Distance(options) => distance::main(&options),
        Command::Floods(options) => floods::main(&options),
        Command::Work(options) => work::main(&options),
        Command::Growth(options) => kubernetes::growth::main(&options),
        Command::Capacity(options) => kubernetes::capacity::main(&options),
        Command::Steady(options) => kubernetes::capacity::compare_steady(&options),
        Command::Backup(options) => kubernetes::backup::main(&options),
        Command::Audit(options) => audit::main(&options),
        Command::Recheck(options) => recheck::main(&options),
        Command::Standby(options) => standby::main(&options),
        Command::Load(options) => load::main(&options),
        Command::Compare(options) => compare::main(&options),
        Command::H2load(options) => h2load::main(&options),
        Command::Scale(options) => scale::main(&options),
        Command::Large(options) => large::main(&options),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
