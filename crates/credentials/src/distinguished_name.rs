//! Reads the principal and groups from an X.509 distinguished name.

use data_encoding::HEXLOWER;
use x509_parser::asn1_rs::{Oid, Tag};
use x509_parser::oid_registry::{
    OID_DOMAIN_COMPONENT, OID_USERID, OID_X509_COMMON_NAME, OID_X509_COUNTRY_NAME, OID_X509_LOCALITY_NAME,
    OID_X509_ORGANIZATION_NAME, OID_X509_ORGANIZATIONAL_UNIT, OID_X509_STATE_OR_PROVINCE_NAME,
};
use x509_parser::prelude::{AttributeTypeAndValue, X509Name};

/// Returns the most specific common name (RFC 2818, section 3.1), or an empty string if there is none. Any other common
/// name is a container that many subjects share, such as `Users` in Active Directory.
///
/// A name normally starts at the root of the directory, but some tools encode it in LDAP display order, with the root
/// last. If the order is ambiguous, all common names are joined with commas, because either could be the container.
pub(crate) fn common_name(name: &X509Name<'_>) -> String {
    let containers = [
        OID_DOMAIN_COMPONENT,
        OID_X509_COUNTRY_NAME,
        OID_X509_STATE_OR_PROVINCE_NAME,
        OID_X509_LOCALITY_NAME,
        OID_X509_ORGANIZATION_NAME,
        OID_X509_ORGANIZATIONAL_UNIT,
    ];
    // LDAP directories name a user `uid=ada,cn=users,…`, where the user id is the name. If there is a single common
    // name that is not such a container, the user id is only an annotation.
    let is_container_name = |name: String| ["users", "people"].contains(&name.to_lowercase().as_str());
    let is_nested = name.iter_common_name().count() > 1 || name.iter_common_name().map(text).any(is_container_name);
    let is_name = |oid: &Oid<'_>| *oid == OID_X509_COMMON_NAME || (is_nested && *oid == OID_USERID);
    let types = name.iter_attributes().map(AttributeTypeAndValue::attr_type);
    let is_container: Vec<bool> = types
        .filter(|oid| is_name(oid) || containers.contains(oid))
        .map(|oid| containers.contains(oid))
        .collect();
    let names = name
        .iter_attributes()
        .filter(|attribute| is_name(attribute.attr_type()));
    let mut names: Vec<String> = names.map(text).collect();
    match is_container[..] {
        [true, .., true] => {
            names.dedup();
            names.join(",")
        }
        [false, .., true] => names.swap_remove(0),
        _ => names.pop().unwrap_or_default(),
    }
}

pub(crate) fn organisations(name: &X509Name<'_>) -> impl Iterator<Item = String> {
    name.iter_organization().map(text)
}

/// Decodes a `DirectoryString` (RFC 5280, section 4.1.2.4). A malformed value is returned as `#` and its bytes in
/// hexadecimal.
fn text(attribute: &AttributeTypeAndValue<'_>) -> String {
    let bytes = attribute.as_slice();
    let decoded = match (attribute.attr_value().tag(), bytes.as_chunks(), bytes.as_chunks()) {
        (Tag::BmpString, (units, []), _) => {
            let characters = char::decode_utf16(units.iter().copied().map(u16::from_be_bytes));
            characters.map(Result::ok).collect()
        }
        (Tag::UniversalString, _, (units, [])) => units
            .iter()
            .copied()
            .map(u32::from_be_bytes)
            .map(char::from_u32)
            .collect(),
        // Latin-1, as in OpenSSL.
        (Tag::T61String, ..) => Some(bytes.iter().copied().map(char::from).collect()),
        _ => attribute.as_str().ok().map(str::to_owned),
    };
    decoded.unwrap_or_else(|| format!("#{}", HEXLOWER.encode(bytes)))
}
