//! A simulation of the protocol between Regions. Users change keys and identities while leaders
//! crash, links break, clocks go wrong and standbys take over. In the covered tier, an operator
//! deals with one lost Region at a time. In the other tier, the operator restores, promotes and
//! admits Regions in any order. In the end, the operator does only what the status says.
//!
//! The state machine, the Region clock, the status's advice, and the decisions in admissions and
//! promotions are the real ones. Raft and the network are not. One seed decides everything.
//!
//! | modules | content |
//! |---|---|
//! | `random_runs`, `world`, `fault_model` | the seeds, the steps of a run, and its tier |
//! | `nodes`, `links`, `clocks`, `faults` | what the Regions run on, and how it fails |
//! | `users`, `iam`, `key_sets`, `imports` | the workload |
//! | `runbook`, `operator`, `status` | the operator in each tier, and at the end |
//! | `identities`, `admission`, `plans`, `acknowledgements` | their commands, and failover plans |
//! | `ledger`, `facts`, `divergence`, `checks` | the checker |
//! | `set_aside`, `kept_changes` | decisions about set-aside rows, and the checker for them |
//! | `key_ledger`, `key_rows`, `ciphertexts`, `moves`, `last_copies` | its part for keys |
//! | `every_order` | short scripts, with every order of their messages |
//! | `recoveries`, `key_recoveries`, `members`, `takeovers` | sequences with exact expectations |
//! | `unknown_replicas`, `rollbacks` | the same for hidden replicas, and for rolled-back disks |

mod acknowledgements;
mod admission;
mod checks;
mod ciphertexts;
mod clocks;
mod divergence;
mod every_order;
mod facts;
mod fault_model;
mod faults;
mod iam;
mod identities;
mod imports;
mod kept_changes;
mod key_ledger;
mod key_recoveries;
mod key_rows;
mod key_sets;
mod last_copies;
mod ledger;
mod links;
mod members;
mod moves;
mod nodes;
mod operator;
mod plans;
mod random_runs;
mod recoveries;
mod rollbacks;
mod runbook;
mod set_aside;
mod status;
mod takeovers;
mod unfinished_replicas;
mod unknown_replicas;
mod users;
mod world;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
