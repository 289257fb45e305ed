//! Uploads the blobs that a command refers to, before the command is sent.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::str::FromStr;

use client::Admin;
use client::wire::limits::BLOB_BYTES_MAX;
use serde_json::value::{RawValue, to_raw_value};

use super::read_bytes;
use crate::cli::exit::CliError;

/// A `--blob FIELD=FILE` argument.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlobArgument {
    field: String,
    file: PathBuf,
}

impl FromStr for BlobArgument {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (field, file) = text
            .split_once('=')
            .filter(|(field, file)| !field.is_empty() && !file.is_empty())
            .ok_or_else(|| format!("{text:?} is not of the form FIELD=FILE, such as photo=ada.jpg"))?;

        Ok(BlobArgument {
            field: field.to_owned(),
            file: file.into(),
        })
    }
}

/// Uploads the files, and returns the payload with a reference to each one added.
pub(super) async fn attach(
    admin: &Admin,
    application: &str,
    payload: &str,
    attached: &[BlobArgument],
) -> anyhow::Result<String> {
    let mut fields: BTreeMap<String, Box<RawValue>> = serde_json::from_str(payload).map_err(|error| {
        let what =
            format!("cannot add a blob reference, because the payload is not a JSON object: {error}; nothing was done");
        CliError::failed(what, "")
    })?;
    for (position, BlobArgument { field, .. }) in attached.iter().enumerate() {
        if fields.contains_key(field) || attached[..position].iter().any(|other| other.field == *field) {
            let what = format!(
                "the payload already has a field {field:?}, and each blob needs its own field; nothing was done"
            );
            return Err(CliError::usage(what, "").into());
        }
    }
    let files = attached
        .iter()
        .map(|BlobArgument { field, file }| Ok((field, file, read_bytes(file, BLOB_BYTES_MAX)?)));
    for (field, file, bytes) in files.collect::<anyhow::Result<Vec<_>>>()? {
        let media = mime_guess::from_path(file).first_or_octet_stream();
        let stored = admin.store_blob(application, media.essence_str(), bytes);
        let blob = stored.await?;
        fields.insert(field.clone(), to_raw_value(&blob)?);
    }
    Ok(serde_json::to_string(&fields)?)
}
