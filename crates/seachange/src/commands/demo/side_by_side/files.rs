//! The client that uploads files to a collection, and the check of those files.

use client::wire::Code;
use client::{Admin, HttpRequest};
use environment::Environment;

use crate::commands::demo::tables::report::WritesReport;
use crate::commands::migration::collections;

/// The path of the collection.
const COLLECTION: &str = "/v1/collections/manuals";

fn path(number: u64) -> String {
    format!("{COLLECTION}/documents/manual-{number}")
}

/// Returns the contents of a file, which have up to about 20 KB.
fn contents(number: u64) -> String {
    format!("A line of manual {number}\n").repeat(1 + (number * 37 % 1000) as usize)
}

pub async fn create_collection(admin: &Admin, environment: &Environment) -> anyhow::Result<()> {
    let request = HttpRequest::put(COLLECTION, "");
    collections::retry_after_change(admin, environment, || admin.http().send(&request)).await?;
    // The response can precede the end of the change.
    collections::wait_for_change(admin, environment).await;
    Ok(())
}

pub async fn upload(admin: &Admin, number: u64) -> anyhow::Result<()> {
    let request = HttpRequest::put(path(number), contents(number)).header("content-type", "text/markdown");
    admin.http().send(&request).await?;
    Ok(())
}

/// Downloads every acknowledged file, and counts those that are missing or differ.
pub async fn verify(admin: &Admin, report: &mut WritesReport) -> anyhow::Result<()> {
    for number in 0..report.acknowledged {
        match admin.http().send(&HttpRequest::get(path(number))).await {
            Ok(response) => report.lost += u64::from(response.body != contents(number)),
            Err(error) if error.code() == Code::RowNotFound => report.lost += 1,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
