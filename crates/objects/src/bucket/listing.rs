//! Rejects a response that is not a complete page of a listing.
//!
//! `object_store` reads any XML document as a listing of S3 or Google Cloud Storage, and ignores `IsTruncated`. An error document
//! or a proxy's page would then say that the objects do not exist.

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use quick_xml::Reader;
use quick_xml::events::Event;

/// A connector whose clients check each listing.
#[derive(Debug)]
pub(super) struct CheckedListings;

impl HttpConnector for CheckedListings {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(Checked(ReqwestConnector::default().connect(options)?)))
    }
}

#[derive(Debug)]
struct Checked(HttpClient);

#[async_trait::async_trait]
impl HttpService for Checked {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let mut parameters = request.uri().query().unwrap_or_default().split('&');
        let is_listing = parameters.any(|parameter| matches!(parameter, "list-type=2" | "comp=list"));
        let response = self.0.execute(request).await?;
        if !is_listing || !response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let body = body.bytes().await?;
        check(&String::from_utf8_lossy(&body)).map_err(|error| HttpError::new(HttpErrorKind::Decode, error))?;
        Ok(HttpResponse::from_parts(head, body.into()))
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum InvalidListing {
    #[error("the response is not a listing, although its status reports success. Check the endpoint and any proxy")]
    OtherDocument,
    #[error("the listing is incomplete or malformed")]
    Malformed,
    #[error("the listing is truncated, but has no continuation token. The server must support ListObjectsV2")]
    NoToken,
}

impl From<quick_xml::Error> for InvalidListing {
    fn from(_: quick_xml::Error) -> InvalidListing {
        InvalidListing::Malformed
    }
}

fn check(document: &str) -> Result<(), InvalidListing> {
    let mut reader = Reader::from_str(document);
    reader.config_mut().expand_empty_elements = true;
    let root = loop {
        match reader.read_event()? {
            Event::Start(root) => break root,
            Event::Eof => return Err(InvalidListing::OtherDocument),
            _ => {}
        }
    };
    // S3-compatible servers also use `ListBucketV2Result` and `ListObjectsV2Output`.
    let names = ["ListBucket", "ListObjects", "EnumerationResults"];
    if !names
        .iter()
        .any(|name| root.local_name().into_inner().starts_with(name))
    {
        return Err(InvalidListing::OtherDocument);
    }
    let (mut is_truncated, mut has_token) = (false, false);
    loop {
        match reader.read_event()? {
            Event::Start(field) => {
                let content = reader.read_text(field.name())?;
                match field.local_name().into_inner() {
                    "IsTruncated" => is_truncated = !content.trim().eq_ignore_ascii_case("false"),
                    "NextContinuationToken" => has_token = !content.trim().is_empty(),
                    _ => {}
                }
            }
            Event::End(_) if is_truncated && !has_token => return Err(InvalidListing::NoToken),
            Event::End(_) => return Ok(()),
            Event::Eof => return Err(InvalidListing::Malformed),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::InvalidListing::*;
    use super::*;

    fn listing(fields: &str) -> String {
        format!(
            "\u{feff}<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"urn:s3\"><Prefix/>{fields}\
             <Contents><Key>&lt;IsTruncated&gt;</Key></Contents></ListBucketResult>"
        )
    }

    #[test]
    fn other_documents_are_not_listings() {
        for document in [
            "",
            "OK",
            "<html><body/></html>",
            "<Error><Code>InternalError</Code></Error>",
        ] {
            assert_eq!(check(document), Err(OtherDocument), "{document}");
        }
        assert_eq!(
            check("<EnumerationResults><Blobs/><NextMarker/></EnumerationResults>"),
            Ok(())
        );
    }

    #[test]
    fn truncated_listing_needs_a_token() {
        for (fields, expected) in [
            ("<IsTruncated>false</IsTruncated>", Ok(())),
            (
                "<NextContinuationToken>a</NextContinuationToken><IsTruncated>true</IsTruncated>",
                Ok(()),
            ),
            ("<IsTruncated>true</IsTruncated>", Err(NoToken)),
            ("<IsTruncated>true</IsTruncated><NextContinuationToken/>", Err(NoToken)),
            (
                "<IsTruncated>true</IsTruncated><NextMarker>a</NextMarker>",
                Err(NoToken),
            ),
        ] {
            assert_eq!(check(&listing(fields)), expected, "{fields}");
        }
    }

    #[test]
    fn cut_listing_is_rejected() {
        let whole = listing("<IsTruncated>false</IsTruncated>");
        for (end, _) in whole.char_indices() {
            assert!(check(&whole[..end]).is_err(), "{end} bytes");
        }
    }
}
