//! Fuzz targets for user-supplied files.

use std::io::Write;

use credentials::{Certificate, Files, JwtRules, Jwts, TlsReloader, TokenText};
use machine::{ClusterId, LEVEL_MAX, Machine, RegisterNode};
use node::replay::Recording;
use store::format::Format;
use store::snapshot;
use store::state::{MemoryBackend, State};
use tempfile::NamedTempFile;

use crate::port::ENVIRONMENT;

/// The public key of an identity provider (RFC 8037, appendix A.2).
const PROVIDER: &str = r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

fn file(bytes: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(bytes).expect("writing to the temporary file");
    file
}

/// Parses and validates a manifest, as planning a change does.
pub fn manifests(bytes: &[u8]) {
    if let Ok(manifest) = client::wire::AppManifest::from_toml(&String::from_utf8_lossy(bytes)) {
        let _ = edge::read_contract(&manifest);
        let _ = edge::read_manifest(manifest).check();
    }
}

/// Validates a WASM module and instruments it for fuel metering.
pub fn modules(bytes: &[u8]) {
    if let Err(error) = host::Registry::new(Vec::new()).check(bytes) {
        let is_defect = matches!(error, host::PrepareError::Module(host::ModuleError::Defect { .. }));
        assert!(!is_defect, "the meter has written an invalid module: {error}");
    }
}

/// Parses a recording, given without its checksum, and checks that it survives a round trip.
pub fn recordings(bytes: &[u8]) {
    let read = |bytes: &[u8]| Recording::read(&*ENVIRONMENT.disk, file(bytes).path()).ok();
    if let Some(recording) = read(&[bytes, &crc32c::crc32c(bytes).to_le_bytes()].concat()) {
        assert_eq!(read(&recording.to_file().expect("it is small")), Some(recording));
    }
}

/// Restores and loads the input as the snapshot of a backup, and also decodes it as a stream batch.
pub fn backups(bytes: &[u8]) {
    let _ = store::streams::batch::decode(&bytes.to_vec().into());
    let Ok(reader) = snapshot::Reader::open(&*ENVIRONMENT.disk, file(&with_checksums(bytes)).path()) else {
        return;
    };
    let founder = RegisterNode {
        nonce: 1,
        name: "restored".to_owned(),
        peer_address: String::new(),
        http_address: String::new(),
        level_max: LEVEL_MAX,
        binary: String::new(),
    };
    let mut state = State::open(std::sync::Arc::new(MemoryBackend::default()), Default::default());
    let _ = reader.rows(|table, key, row| {
        if let Ok((row, _)) = machine::restore_row(table, &key, row, ClusterId(1), false, &founder) {
            state.put(table, &key, row);
        }
        Ok::<(), snapshot::Error>(())
    });
    let _ = Machine::load(&state);
}

fn with_checksums(snapshot: &[u8]) -> Vec<u8> {
    let mut bytes = snapshot.to_vec();
    let mut rest = bytes.get_mut(Format::PREFIX_BYTES..).unwrap_or_default();
    while let Some((length, tail)) = rest.split_first_chunk_mut()
        && let Some((checksum, tail)) = tail.split_first_chunk_mut()
        && let Some((block, tail)) = tail.split_at_mut_checked(u32::from_le_bytes(*length) as usize)
    {
        *checksum = crc32c::crc32c(block).to_le_bytes();
        rest = tail;
    }
    bytes
}

/// Parses the input as PEM or DER certificates and keys, as an identity provider's keys, and as a token.
pub fn certificates(bytes: &[u8]) {
    let given = file(bytes);
    let _ = Certificate::all_in(given.path());
    let _ = credentials::authorities_in(bytes);
    let path = || Some(given.path().to_owned());
    let files = Files {
        authorities: path(),
        certificate: path(),
        key: path(),
    };
    let _ = TlsReloader::open(&ENVIRONMENT, files);
    let text = String::from_utf8_lossy(bytes);
    assert!(TokenText::read(&text).is_none_or(|token| token.reveal() == text));
    for keys in [given, file(PROVIDER.as_bytes())] {
        let rules = JwtRules {
            keys: keys.path().to_owned(),
            issuer: "issuer".to_owned(),
            audience: "seachange".to_owned(),
            principal: "sub".to_owned(),
            groups: "groups".to_owned(),
        };
        if let Ok(jwts) = Jwts::open(&ENVIRONMENT, rules) {
            assert!(
                jwts.read(&text).is_err(),
                "a token without a valid signature was accepted"
            );
        }
    }
}
