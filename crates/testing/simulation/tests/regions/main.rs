//! A simulation of the protocol between Regions. Users change keys and identities while leaders
//! crash, links break, clocks go wrong, standbys take over, and an operator restores, promotes and
//! admits Regions in any order. In the end, the operator does only what the status says.
//!
//! The state machine, the Region clock, and the decisions in admissions and promotions are the real
//! ones. Raft and the network are not. One seed decides everything.
//!
//! | modules | content |
//! |---|---|
//! | `random_runs`, `world` | the seeds, and the steps of a run |
//! | `nodes`, `links`, `clocks`, `faults` | what the Regions run on, and how it fails |
//! | `users`, `identities`, `key_sets`, `imports` | the workload |
//! | `operator`, `admission`, `plans`, `acknowledgements` | operator commands and failover plans |
//! | `ledger`, `key_ledger`, `key_rows`, `lineage`, `checks` | the checker |
//! | `every_order` | short scripts, with every order of their messages |
//! | `recoveries`, `key_recoveries`, `members`, `takeovers` | sequences with exact expectations |
//! | `rollbacks` | the same for a home whose disks are rolled back |

mod acknowledgements;
mod admission;
mod checks;
mod clocks;
mod every_order;
mod faults;
mod identities;
mod imports;
mod key_ledger;
mod key_recoveries;
mod key_rows;
mod key_sets;
mod last_copies;
mod ledger;
mod lineage;
mod links;
mod members;
mod nodes;
mod operator;
mod plans;
mod random_runs;
mod recoveries;
mod rollbacks;
mod takeovers;
mod users;
mod world;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
