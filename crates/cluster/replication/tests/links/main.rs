//! Links between Regions over real sockets: delivery, resumption, forgery, partitions, limits,
//! requests, versions, certificates, and Regions that are added and removed.

mod identities;
mod impostor;
mod regions;
mod relay;

mod certificates;
mod delivery;
mod forgery;
mod handshake;
mod lag;
mod offers;
mod peers;
mod questions;
mod real_groups;
mod trimming;
mod versions;
