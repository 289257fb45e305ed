//! Streaming uploads. An object that exceeds one part becomes a multipart upload.

use std::mem;
use std::time::Duration;

use environment::objects::{ObjectError, Operation, Upload};
use object_store::path::Path;
use object_store::{MultipartUpload, ObjectStoreExt, PutPayload, PutPayloadMut};

use super::client::Client;
use super::request::{RESPONSE_TIMEOUT, send, upload_timeout};
use crate::error::interrupted;
use crate::runtime::{JoinSet, detach, task_failed};

const PART_BYTES_MIN: u64 = 8 << 20;
/// Below the limits of all three providers.
const PART_BYTES_MAX: u64 = 2 << 30;
/// The number of parts into which the size hint is divided. S3 allows 10,000.
const PARTS_PLANNED: u64 = 8000;
/// The number of parts beyond the plan after which their size doubles.
const PARTS_PER_DOUBLING: u64 = 300;
const PARTS_IN_FLIGHT: usize = 2;
/// S3 can take several minutes to assemble a large object.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// Buffers one part, and sends at most [`PARTS_IN_FLIGHT`] others.
pub(super) struct BucketUpload {
    client: Client,
    path: Path,
    size_hint: u64,
    buffer: PutPayloadMut,
    /// Present from the first part until the object is complete.
    multipart: Option<Box<dyn MultipartUpload>>,
    parts_started: u64,
    in_flight: JoinSet<Result<(), ObjectError>>,
    /// Whether a write failed or was cancelled, so that the object would have a gap.
    is_interrupted: bool,
}

impl BucketUpload {
    pub fn new(client: Client, path: Path, size_hint: u64) -> BucketUpload {
        BucketUpload {
            client,
            path,
            size_hint,
            buffer: PutPayloadMut::new(),
            multipart: None,
            parts_started: 0,
            in_flight: JoinSet::new(),
            is_interrupted: false,
        }
    }

    async fn append(&mut self, mut bytes: bytes::Bytes) -> Result<(), ObjectError> {
        while !bytes.is_empty() {
            let free = part_bytes(self.size_hint, self.parts_started) as usize - self.buffer.content_length();
            if free == 0 {
                self.start_part().await?;
            } else {
                self.buffer.push(bytes.split_to(free.min(bytes.len())));
            }
        }
        Ok(())
    }

    async fn start_part(&mut self) -> Result<(), ObjectError> {
        self.wait_for_parts(PARTS_IN_FLIGHT - 1).await?;
        let multipart = match self.multipart.take() {
            Some(multipart) => multipart,
            None => send(RESPONSE_TIMEOUT, self.client.put_multipart(&self.path)).await?,
        };
        let part = self.take_buffer();
        let limit = upload_timeout(part.content_length());
        self.in_flight
            .spawn(send(limit, self.multipart.insert(multipart).put_part(part)));
        self.parts_started += 1;
        Ok(())
    }

    async fn wait_for_parts(&mut self, remaining: usize) -> Result<(), ObjectError> {
        while self.in_flight.len() > remaining
            && let Some(result) = self.in_flight.join_next().await
        {
            result.map_err(task_failed)??;
        }
        Ok(())
    }

    fn take_buffer(&mut self) -> PutPayload {
        mem::take(&mut self.buffer).freeze()
    }
}

impl Upload for BucketUpload {
    fn write(&mut self, chunk: Vec<u8>) -> Operation<'_, ()> {
        Box::pin(async move {
            if mem::replace(&mut self.is_interrupted, true) {
                return Err(interrupted());
            }
            self.append(chunk.into()).await?;
            self.is_interrupted = false;
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> Operation<'static, ()> {
        Box::pin(async move {
            if self.is_interrupted {
                return Err(interrupted());
            }
            if self.multipart.is_none() {
                let object = self.take_buffer();
                send(
                    upload_timeout(object.content_length()),
                    self.client.put(&self.path, object),
                )
                .await?;
                return Ok(());
            }
            // A part starts only when more data follows it, so the buffer is not empty.
            self.start_part().await?;
            self.wait_for_parts(0).await?;
            if let Some(multipart) = &mut self.multipart {
                send(COMPLETION_TIMEOUT, multipart.complete()).await?;
            }
            self.multipart = None;
            Ok(())
        })
    }
}

impl Drop for BucketUpload {
    fn drop(&mut self) {
        let Some(mut multipart) = self.multipart.take() else {
            return;
        };
        let (mut in_flight, path) = (mem::take(&mut self.in_flight), self.path.clone());
        detach(async move {
            in_flight.shutdown().await;
            if let Err(error) = send(RESPONSE_TIMEOUT, multipart.abort()).await {
                tracing::warn!(%path, %error, "cannot abort a multipart upload; its parts remain in the bucket");
            }
        });
    }
}

/// Returns the size of the part with the zero-based `index`. The parts are equal, as Cloudflare R2 requires, unless the
/// object turns out to be much larger than the hint.
fn part_bytes(size_hint: u64, index: u64) -> u64 {
    let planned = size_hint.div_ceil(PARTS_PLANNED).clamp(PART_BYTES_MIN, PART_BYTES_MAX);
    let doublings = index.saturating_sub(PARTS_PLANNED) / PARTS_PER_DOUBLING;
    (planned << doublings.min(8)).min(PART_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_objects_fit_the_part_limit() {
        let capacity = |hint| (0..10_000).map(|index| part_bytes(hint, index)).sum::<u64>();
        for hint in [0, 1 << 30, 500 << 30, 5 << 40, u64::MAX] {
            assert!(capacity(hint) >= hint.clamp(300 << 30, 5 << 40), "{hint}");
        }
    }

    #[test]
    fn accurate_hint_gives_equal_small_parts() {
        assert_eq!(part_bytes(10 << 30, 0), PART_BYTES_MIN);
        assert_eq!(part_bytes(500 << 30, 0), 64 << 20);
        assert_eq!(part_bytes(500 << 30, PARTS_PLANNED + 10), 64 << 20);
    }
}
