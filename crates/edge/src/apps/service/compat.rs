//! Adapts the rejections whose text released levels have frozen.

use crate::codes::ApiError;

/// Removes the row key from the rejection of a revert that would restore partial documents.
pub(super) fn without_example_key(mut error: ApiError) -> ApiError {
    let detail = &mut error.0.detail;
    // The key can contain either delimiter, but the text around it cannot.
    let bounds = detail
        .find(" (for example \"")
        .zip(detail.rfind(". Delete the remaining parts"));
    if let Some((start, end)) = bounds.filter(|(start, end)| start < end) {
        detail.replace_range(start..end, "");
    }
    error
}
