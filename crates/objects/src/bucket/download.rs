//! Streaming downloads, which continue at their byte offset after an interruption.

use bytes::Bytes;
use environment::objects::{Download, ObjectError, Operation};
use futures::TryStreamExt;
use futures::stream::BoxStream;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStoreExt};

use super::Retry;
use super::client::Client;
use super::request::{Failure, RESPONSE_TIMEOUT, send, send_for_object};

type Body = BoxStream<'static, object_store::Result<Bytes>>;

pub(super) struct BucketDownload {
    client: Client,
    retry: Retry,
    object: ObjectMeta,
    received: u64,
    /// `None` after a read that failed or was cancelled. The body would end there, as if it were complete.
    body: Option<Body>,
}

impl BucketDownload {
    pub async fn start(client: Client, path: Path, retry: Retry) -> Result<BucketDownload, ObjectError> {
        let response = retry.of_request().run(|| send_for_object(client.get(&path))).await?;
        let (object, body) = (response.meta.clone(), Some(response.into_stream()));
        Ok(BucketDownload {
            client,
            retry,
            object,
            received: 0,
            body,
        })
    }

    async fn reopen(&mut self) -> Result<Body, Failure> {
        let options = GetOptions::new().with_range(Some(self.received..self.object.size));
        let response = send_for_object(self.client.get_opts(&self.object.location, options)).await?;
        // A repair encrypts the same contents differently, so two versions must not be joined.
        if (&response.meta.e_tag, response.meta.size) != (&self.object.e_tag, self.object.size) {
            let error = ObjectError::Unavailable("the object was replaced during its download".to_owned());
            return Err(Failure {
                error,
                is_outage: false,
            });
        }
        Ok(response.into_stream())
    }

    async fn next(&mut self) -> Result<Option<Vec<u8>>, Failure> {
        let is_complete = self.received >= self.object.size;
        let mut body = match self.body.take() {
            Some(body) => body,
            None if is_complete => return Ok(None),
            None => self.reopen().await?,
        };
        match send(RESPONSE_TIMEOUT, body.try_next()).await? {
            Some(chunk) => {
                (self.received, self.body) = (self.received + chunk.len() as u64, Some(body));
                Ok(Some(chunk.into()))
            }
            None if is_complete => Ok(None),
            None => Err(Failure {
                error: ObjectError::Unavailable("the response ended early".to_owned()),
                is_outage: true,
            }),
        }
    }
}

impl Download for BucketDownload {
    fn read(&mut self) -> Operation<'_, Option<Vec<u8>>> {
        Box::pin(async move {
            let mut attempts = self.retry.of_transfer();
            loop {
                match self.next().await {
                    Ok(chunk) => return Ok(chunk),
                    Err(failure) => attempts.back_off(failure).await?,
                }
            }
        })
    }
}
