//! The security settings that a restored cluster inherits or loses.

use machine::{Catalog, Security};
use node::RestoreOptions;

/// Returns one warning for each setting of the `old` cluster that the restore drops, with the command that reinstates
/// it.
pub fn warnings(old: &Catalog, options: RestoreOptions<'_>) -> Vec<String> {
    let mut warnings = Vec::new();
    if options.reset_tls {
        warnings = dropped_tls(&old.cluster.security);
    }
    let access = &old.cluster.access;
    if !options.keep_tokens && (access.has_administrator() || !access.tokens.is_empty()) {
        warnings.push(
            "the restored cluster will not accept the old cluster's tokens, and any user who can read a node's data directory will be \
             able to create an administrator. Run `seachange access bootstrap` as soon as the node has started, or restore with \
             --keep-tokens."
                .to_owned(),
        );
    }
    warnings
}

/// Returns a notice if the restored cluster inherits any TLS settings.
pub fn inherited_tls(old: &Catalog, options: RestoreOptions<'_>) -> Option<String> {
    let security = &old.cluster.security;
    if options.reset_tls || *security == Security::default() {
        return None;
    }
    let mut settings = Vec::from_iter(security.tls_only.then(|| "requires TLS".to_owned()));
    for fingerprint in security.trusted.keys() {
        settings.push(format!("trusts the certificate authority {fingerprint}"));
    }
    for fingerprint in &security.distrusted {
        settings.push(format!("distrusts the certificate authority {fingerprint}"));
    }
    Some(format!(
        "Like the old cluster, the restored cluster {}. Start its nodes with --ca and --certificate: a node without a certificate \
         cannot enforce this, and accepts plaintext on loopback or with --insecure-network.",
        settings.join(", and ")
    ))
}

fn dropped_tls(dropped: &Security) -> Vec<String> {
    let mut warnings = Vec::new();
    if dropped.tls_only {
        warnings.push(
            "the old cluster required TLS, but the restored cluster will not. Start its nodes with --ca and --certificate, and run \
             `seachange tls require --finalize` before clients connect."
                .to_owned(),
        );
    }
    warnings.extend(dropped.distrusted.iter().map(|fingerprint| {
        format!(
            "the old cluster distrusted the certificate authority {fingerprint}, but the restored cluster will accept it if --ca lists \
             it. Remove it from that file before you start a node, or run `seachange tls distrust FILE --finalize`."
        )
    }));
    warnings.extend(dropped.trusted.keys().map(|fingerprint| {
        format!(
            "the old cluster trusted the certificate authority {fingerprint}, but the restored cluster will trust only those in --ca. \
             If clients still use it, run `seachange tls trust FILE --finalize`."
        )
    }));
    warnings
}
