//! Names of nodes, Regions and operators, and the DNS names in their certificates.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Region;

/// Domain of all names in the certificates of a cluster. ICANN reserved `.internal` for private use
/// (2024), so no public authority issues certificates for it.
const DOMAIN: &str = "meridian.internal";

/// The number of a node, unique within its Region.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

/// The name of a node, unique within the cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeName {
    /// Its Region.
    pub region: Region,
    /// Its number within the Region.
    pub node: NodeId,
}

impl NodeName {
    /// Returns the DNS name in the node's certificate: `node-<number>.<region>.meridian.internal`.
    #[must_use]
    pub fn dns_name(&self) -> String {
        format!("node-{}.{}.{DOMAIN}", self.node, self.region)
    }

    /// Parses a name in the form of [`NodeName::dns_name`].
    #[must_use]
    pub fn from_dns_name(name: &str) -> Option<Self> {
        let (node, region) = name.strip_suffix(DOMAIN)?.strip_suffix('.')?.split_once('.')?;
        let digits = node.strip_prefix("node-")?;
        let node = NodeId(u64::from_str(digits).ok()?);
        // Each node has exactly one name: no sign, no leading zeros.
        (node.to_string() == digits).then_some(Self { region: region.parse().ok()?, node })
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.region, self.node)
    }
}

/// Returns the name of the witness that deployments and local clusters create. It has the form of
/// a Region, because it stands in the same certificates.
#[must_use]
pub fn default_witness() -> Region {
    "meridian-witness-1".parse().expect("the name is valid")
}

/// Parses the name of a Region or of a witness. `witness` stands for [`default_witness`].
///
/// # Errors
/// If the text is neither.
pub fn parse_party(text: &str) -> Result<Region, <Region as FromStr>::Err> {
    if text == "witness" { Ok(default_witness()) } else { text.parse() }
}

/// Returns the DNS name in the certificate of a Region: `region.<region>.meridian.internal`.
#[must_use]
pub fn region_dns_name(region: &Region) -> String {
    format!("region.{region}.{DOMAIN}")
}

/// Returns the DNS name in the certificate of an operator: `<name>.operator.meridian.internal`.
#[must_use]
pub fn operator_dns_name(name: &str) -> String {
    format!("{name}.operator.{DOMAIN}")
}

/// Returns the operator's name in a DNS name of [`operator_dns_name`]. Valid names have 1 to 63 of
/// the characters `a`-`z`, `0`-`9` and `-`.
#[must_use]
pub fn operator_of_dns_name(name: &str) -> Option<&str> {
    let operator = name.strip_suffix(DOMAIN)?.strip_suffix(".operator.")?;
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    ((1..=63).contains(&operator.len()) && operator.bytes().all(is_plain)).then_some(operator)
}

/// Progress of a node that is being added.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Joining {
    /// The node does not respond, for this reason.
    Unreachable(String),
    /// It is a member, and copies the data.
    CatchingUp,
    /// It votes.
    Voter,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_have_one_spelling() {
        let name = NodeName { region: "us-east-1".parse().unwrap(), node: NodeId(3) };
        assert_eq!(name.dns_name(), "node-3.us-east-1.meridian.internal");
        assert_eq!(NodeName::from_dns_name(&name.dns_name()), Some(name));
        for wrong in [
            "node-03.us-east-1.meridian.internal",
            "node-+3.us-east-1.meridian.internal",
            "node-3.us-east-1.meridian.internal.example.com",
            "node-3.useast1.meridian.internal",
            "node-.us-east-1.meridian.internal",
            "region.us-east-1.meridian.internal",
            "meridian.internal",
        ] {
            assert_eq!(NodeName::from_dns_name(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn an_operator_is_no_node_and_a_node_no_operator() {
        assert_eq!(operator_of_dns_name(&operator_dns_name("admin")), Some("admin"));
        let node = NodeName { region: "us-east-1".parse().unwrap(), node: NodeId(3) };
        assert_eq!(operator_of_dns_name(&node.dns_name()), None);
        assert_eq!(NodeName::from_dns_name(&operator_dns_name("node-1")), None);
        for wrong in [
            "operator.meridian.internal",
            ".operator.meridian.internal",
            "a.b.operator.meridian.internal",
        ] {
            assert_eq!(operator_of_dns_name(wrong), None, "{wrong}");
        }
    }
}
